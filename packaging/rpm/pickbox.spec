# Packs programs that are already built. packaging/pack-rpm defines pickbox_version, and pickbox_root with the files.

# The files are final, and the example scripts of the manual add no dependencies.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global __requires_exclude_from ^/usr/share/
%global _binary_payload w6.xzdio

Name: pickbox
Version: %{pickbox_version}
Release: 1
Summary: Keep one folder the same on several hosts
License: MIT
Requires: systemd
Requires(post): coreutils, systemd
Requires(preun): coreutils, sed, systemd

%description
Pickbox replicates a plain local directory between 3 to 7 hosts.
Installing it starts nothing: see /usr/share/doc/pickbox/docs/reference/installing.md.
Removing it stops and disables the services, and keeps folders, state and settings.

%install
cp -a "%{pickbox_root}/." "%{buildroot}"

%pre
#STEPS#

if [ "$1" -gt 1 ]; then
  refuse_beside_old_services
fi

%post
#STEPS#

# The argument of a script is the number of installed versions: 2 here during an upgrade, and 0 during a removal.
create_user_and_folder
[ -d /run/systemd/system ] || exit 0
systemctl --system daemon-reload >/dev/null || true
if [ "$1" -eq 1 ]; then
  raise_inotify_limits
else
  restart_running_services systemctl
fi

%preun
#STEPS#

if [ "$1" -eq 0 ] && [ -d /run/systemd/system ]; then
  stop_services systemctl
fi
if [ "$1" -eq 0 ]; then
  # No purge follows that would remove these links.
  for wants in /etc/systemd/system/*.wants; do
    rm -f "$wants"/pickboxd.service "$wants"/pickboxd@*.service "$wants"/pickbox-hooks.service \
      "$wants"/pickbox-mirror@*.service "$wants"/pickbox-witness@*.service "$wants"/pickbox-own@*.service
  done
fi

%postun
if [ "$1" -eq 0 ] && [ -d /run/systemd/system ]; then
  systemctl --system daemon-reload >/dev/null || true
fi

%files
# Nothing in /var/lib or inside /etc/pickbox belongs to the package, so rpm never removes or resets it.
%dir /etc/pickbox
/usr/bin/*
/usr/lib/sysctl.d/*
/usr/lib/systemd/system/*
/usr/lib/systemd/system-preset/*
/usr/lib/sysusers.d/*
/usr/lib/tmpfiles.d/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
/usr/share/pickbox
%doc /usr/share/doc/pickbox
%doc /usr/share/man/man*/*
%license /usr/share/licenses/pickbox
