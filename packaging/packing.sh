# What packaging/pack-dist, packaging/pack-deb and packaging/pack-rpm have in common. It reads their two arguments into $bin and $dist, sets
# $version and the temporary directory $work, and changes to the top of the repository.
# shellcheck shell=bash disable=SC2034 # the scripts use the variables

bin=$(cd "$1" && pwd)
mkdir -p "$2"
dist=$(cd "$2" && pwd)
cd "$(dirname "$0")/.." || exit

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
version=${VERSION:-$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | head -n 1)}
# The same tree gives the same files.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || stat -c %Y CHANGELOG.md)}
export SOURCE_DATE_EPOCH
umask 022

# Puts the files of a package below a directory.
stage() {
  DESTDIR=$1 scripts/install "$bin" /usr >/dev/null
  strip --strip-unneeded --remove-section=.comment "$1/usr/bin/pickbox"
  # Some versions of strip write a new file.
  ln -f "$1"/usr/bin/pickbox{,d}
  gzip -9n "$1"/usr/share/man/*/*
  mkdir -p "$1/etc/pickbox"
}

# Prints a file with packaging/package-steps.sh, less its opening comment, in place of each line #STEPS#.
with_steps() {
  sed '1,/^$/d' packaging/package-steps.sh >"$work/steps"
  sed -e "/^#STEPS#$/ { r $work/steps" -e 'd }' "$1"
}
