pickbox_hosts: "{{ groups[pickbox_group] }}"
pickbox_user: "{{ 'pickbox' if pickbox_owners == 'own' else 'root' }}"
pickbox_state_dir: "{{ pickbox_directory }}/state"
pickbox_folder_is_inside: "{{ pickbox_folder.startswith(pickbox_directory ~ '/') }}"

# A node keeps the work directory and the dashboard port that it has, or lacks. Only a new one gets them from the role.
pickbox_new_work_dir: "{{ pickbox_found_work_dir.stdout | default('') if pickbox_work_dir == 'auto' else pickbox_work_dir }}"
pickbox_new_settings: "{{ {'dashboard-port': 8411} | combine({'work-dir': pickbox_new_work_dir} if pickbox_new_work_dir else {}) }}"
pickbox_kept_settings: >-
  {{ pickbox_former.stdout_lines | select('match', ' *(work-dir|dashboard-port)')
     | map('regex_replace', '^ *([a-z-]+) *=', '\1: ') | map('from_yaml') | list | combine }}
pickbox_further_settings: >-
  {{ ({} if pickbox_state.stat.exists else pickbox_new_settings) | combine(pickbox_kept_settings, pickbox_settings) }}
pickbox_work: "{{ pickbox_further_settings['work-dir'] | default('') }}"

# What the daemon may write. Each path is a mount of its own, and files can be renamed only within one.
pickbox_writable: >-
  {{ ([pickbox_directory] + ([pickbox_work | dirname] if pickbox_work else [] if pickbox_folder_is_inside else [pickbox_folder]))
     | unique }}

# `hostvars` has a port from the inventory, but none from the play or from the role's defaults. So if this host's port
# is from the inventory, it says nothing about a peer that has none there.
pickbox_default_port: 8001
pickbox_peer_port: "{{ pickbox_default_port if 'pickbox_port' in hostvars[inventory_hostname] else pickbox_port }}"

# The role deletes this file after use, so it has a name that nothing else uses.
pickbox_token_file: /etc/pickbox/ansible-join-token
# The checksums of the settings with which the role last started the daemon.
pickbox_applied_file: /etc/pickbox/ansible-applied
# Holds --merge or --discard-local until the node has joined.
pickbox_join_drop_in: /etc/systemd/system/pickboxd.service.d/ansible-join.conf
# The address keeps the command from depending on the working directory, or on other folders of the host.
pickbox_socket: unix:/run/pickbox/admin.sock

# These decide what runs as root, so no folder may contain one or lie in one.
pickbox_guarded:
  - /etc/pickbox
  - /etc/systemd/system
  - /etc/systemd/system.attached
  - /etc/systemd/system.control
  - /etc/systemd/system-generators
  - /lib/systemd
  - /usr/bin
  - /usr/lib/systemd
  - /usr/local/lib/systemd
  - /var/lib/pickbox-hooks
