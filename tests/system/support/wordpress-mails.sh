# The mails of tests/system/wordpress. $work/mails has the text of each alert that is not judged yet, and $work/judged the
# others. A name is the time in milliseconds and the sender.
# shellcheck shell=bash disable=SC2154,SC2034

# How old the facts of a mail may be, in seconds.
mail_age_max=20

# Call it before the host starts: install_sendmail HOST
install_sendmail() {
  install -d -m 1733 "$work/$1/var/spool/sent"
  install /dev/stdin "$work/$1/usr/sbin/sendmail" <<'END'
#!/bin/sh
file=/var/spool/sent/$(date +%s%3N)-$(cat /etc/hostname)
cat >"$file.$$" && mv "$file.$$" "$file.mail"
END
}

# Takes the mails from the hosts. Those of cron, about jobs that were due while the site was down, go to $work/cron-mails.
collect_mails() {
  local file
  for file in "$work"/web?/var/spool/sent/*.mail; do
    [[ -e $file ]] || continue
    if grep -qx 'To: ops@example.org' "$file"; then
      sed '1,/^$/d' "$file" | base64 -d | tr -d '\r' >"$work/mails/${file##*/}"
    else
      cat "$file" >>"$work/cron-mails"
    fi
    rm "$file"
  done
}

# `host apply` sends one for each new host.
forget_test_mails() {
  collect_mails
  rm -f "$work"/mails/*
}

has_takeover_mail() {
  collect_mails
  grep -rq 'took over the service wordpress' "$work/mails"
}

# Whether the admin's latest mail, if there is one, says that all is well.
has_all_clear() {
  local mails
  collect_mails
  mails=("$work"/mails/*)
  [[ ! -e ${mails[-1]} ]] || head -n 1 "${mails[-1]}" | grep -qE '^Service wordpress is up on web.; Pickbox .* on web.: OK'
}

# had_address HOST SECONDS
had_address() {
  awk -v host="$1" -v at="$2" -v age=$mail_age_max '$2 == host && $1 >= at - age && $1 <= at + age { found = 1 } END { exit !found }' "$work/writers"
}

was_served() { awk -v at="$1" -v age=$mail_age_max '$2 / 1000 >= at - age && $1 / 1000 <= at + age { found = 1 } END { exit !found }' "$work/comments"; }

# judge_mail FILE FORMER_WRITER
judge_mail() {
  local name=${1##*/} text at
  local up='Service wordpress is up on (web.) at 10.0.0.100' takeover='(web.) took over the service wordpress from (web.)'
  text=$(<"$1")
  at=$((${name%%-*} / 1000))
  [[ $may_mail ]] || fail "planned work has sent this mail:"$'\n'"$text"
  [[ $text == 'Service wordpress '* ]] || fail "this mail does not begin with the site:"$'\n'"$text"
  if [[ $text == 'Service wordpress is up'* ]]; then
    [[ $text =~ $up ]] || fail "this mail does not say where the site is:"$'\n'"$text"
    had_address "${BASH_REMATCH[1]}" $at || fail "this mail names the wrong host:"$'\n'"$text"
    was_served $at || fail "no visitor was served at the time of this mail:"$'\n'"$text"
  fi
  if [[ $text =~ $takeover ]]; then
    [[ ${BASH_REMATCH[1]} == "$writer" && ${BASH_REMATCH[2]} == "$2" ]] || fail "the site went from $2 to $writer:"$'\n'"$text"
  fi
}

# Judges the mails of an event, and sets `mail_count`: judge_mails FORMER_WRITER
judge_mails() {
  local file
  [[ -z $has_taken_over ]] || within 90 has_takeover_mail
  within 90 has_all_clear
  mail_count=0
  for file in "$work"/mails/*; do
    [[ -e $file ]] || continue
    judge_mail "$file" "$1"
    mv "$file" "$work/judged"
    mail_count=$((mail_count + 1))
  done
}
