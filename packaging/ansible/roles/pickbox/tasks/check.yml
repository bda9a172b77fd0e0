# Nothing here changes a host. A refusal ends the play for all hosts, since a new cluster needs all of them.
- name: Check the variables
  ansible.builtin.assert:
    that:
      - pickbox_package is defined
      - inventory_hostname in pickbox_hosts
      - pickbox_hosts | map('extract', hostvars) | selectattr('pickbox_address', 'undefined') | list | length == 0
    fail_msg: >-
      Set pickbox_package to the Debian package that `make deb` built, and pickbox_address for every host of the
      group {{ pickbox_group }} in the inventory.
    quiet: true
  any_errors_fatal: true

- name: Check the variables for the folder
  ansible.builtin.assert:
    that:
      - pickbox_folder is match('/')
      - pickbox_existing_files in ['refuse', 'merge', 'discard-local']
    fail_msg: pickbox_folder must be an absolute path, and pickbox_existing_files must be refuse, merge or discard-local.
    quiet: true
  any_errors_fatal: true

- name: See whether the node has state
  ansible.builtin.stat:
    path: "{{ pickbox_state_dir }}/identity"
    get_checksum: false
  register: pickbox_state

- name: Read the present settings
  ansible.builtin.command:
    argv: [grep, -E, '^\s*((data|state|work)-dir|dashboard-port)\s*=', /etc/pickbox/pickbox.toml]
  register: pickbox_former
  check_mode: false
  changed_when: false
  failed_when: false

# If all hosts got new settings, they would leave their cluster for a new and empty one.
- name: Stop if the host replicates another folder
  ansible.builtin.fail:
    msg: >-
      /etc/pickbox/pickbox.toml is not for the folder {{ pickbox_folder }} with its state in {{ pickbox_state_dir }}, and
      the role would replace it. Correct pickbox_folder and pickbox_directory, or remove that file if its folder is no
      longer replicated.
  when:
    - pickbox_former.rc in [0, 1]
    - (pickbox_folder | to_json) not in pickbox_former.stdout or (pickbox_state_dir | to_json) not in pickbox_former.stdout
  any_errors_fatal: true

- name: Check the host of a new node
  when: not pickbox_state.stat.exists
  check_mode: false
  block:
    - name: Look for other files in the directory
      ansible.builtin.command:
        argv: [ls, -A, --, "{{ pickbox_directory }}"]
      register: pickbox_names
      changed_when: false
      failed_when: false

    - name: Stop if the directory has another use
      ansible.builtin.fail:
        msg: >-
          {{ pickbox_directory }} has other files, and the daemon would become its owner. Set pickbox_directory to a
          new directory. To replicate a directory that exists, set pickbox_folder to it.
      when: >-
        pickbox_names.stdout_lines
        | difference(['folder', 'state', 'lost+found', pickbox_folder | relpath(pickbox_directory)]) | length > 0
      any_errors_fatal: true

    - name: Resolve the symlinks in the paths
      ansible.builtin.command:
        argv: "{{ ['realpath', '-m', '--', pickbox_folder, pickbox_state_dir] + pickbox_guarded }}"
      register: pickbox_real
      changed_when: false

    - name: Stop if the folder overlaps with the state or the system
      ansible.builtin.fail:
        msg: >-
          {{ pickbox_folder }} overlaps with {{ item }}, which must not be replicated. Set pickbox_folder to another
          directory.
      loop: "{{ (pickbox_real.stdout_lines | default([]))[1:] }}"
      when: (item ~ '/').startswith(folder) or folder.startswith(item ~ '/')
      any_errors_fatal: true
      vars:
        folder: "{{ pickbox_real.stdout_lines[0].rstrip('/') }}/"

    # As `pickbox setup` does: at the top of the folder's mount, but in no directory of the system or of a user.
    - name: Find a place for the work directory
      ansible.builtin.shell: |
        dir={{ pickbox_real.stdout_lines[0] | quote }} top=
        case $dir in /var/www/*) ;; *) ! echo "$dir" | grep -Eq '^/(boot|etc|home|opt|root|usr|var)/' || exit 0 ;; esac
        until [ "$dir" = /var/www ] || [ -z "${dir%/*}" ] || mountpoint -q "$dir"; do
          # A subvolume is a device of its own.
          if [ -e "$dir" ] && [ "$(stat -c %d "$dir")" != "$(stat -c %d "$dir/..")" ]; then break; fi
          dir=${dir%/*}
          top=$dir
        done
        echo "${top:+$top/.pickbox-work}"
      when: pickbox_work_dir == 'auto' and not pickbox_folder_is_inside
      register: pickbox_found_work_dir
      changed_when: false

    - name: Stop if the work directory is in the wrong place
      ansible.builtin.fail:
        msg: >-
          The work directory cannot be {{ pickbox_work }}. The directory that holds it must hold the folder too, and no
          files of the system. Correct pickbox_work_dir.
      when:
        - pickbox_work != ''
        - >-
          not pickbox_real.stdout_lines[0].startswith(above) or (pickbox_work ~ '/').startswith(pickbox_real.stdout_lines[0] ~ '/')
          or pickbox_real.stdout_lines[2:] | select('match', above | regex_escape) | list | length > 0
      any_errors_fatal: true
      vars:
        above: "{{ (pickbox_work | dirname).rstrip('/') }}/"

    - name: List the owners of the files in the folder
      ansible.builtin.shell: >-
        cd {{ pickbox_folder | quote }} &&
        find . -mindepth 1 \( -path ./lost+found -o -path ./.pickbox-state \) -prune -o -printf '%u\n' | sort -u
      register: pickbox_file_owners
      changed_when: false
      failed_when: false

    - name: Stop if the daemon could not change the files
      ansible.builtin.fail:
        msg: >-
          Files in {{ pickbox_folder }} belong to {{ strangers | join(', ') }}. The daemon runs as the user pickbox and
          could not change them. Set pickbox_owners to keep for all hosts, to run it as root and replicate owners. Or
          give the files to the user pickbox.
      when: pickbox_user != 'root' and strangers | length > 0
      any_errors_fatal: true
      vars:
        strangers: "{{ pickbox_file_owners.stdout_lines | difference([pickbox_user]) }}"

    # The first host joins like any other if it was installed again.
    - name: See whether the cluster exists
      ansible.builtin.command: pickbox member list --addr {{ pickbox_socket }}
      delegate_to: "{{ item }}"
      loop: "{{ pickbox_hosts[1:] }}"
      when: inventory_hostname == pickbox_hosts[0] and pickbox_file_owners.stdout != ''
      register: pickbox_others
      changed_when: false
      failed_when: false
      ignore_unreachable: true

- name: See whether the node joins with files of its own
  ansible.builtin.set_fact:
    pickbox_brings_files: >-
      {{ pickbox_file_owners.stdout | default('') != '' and (inventory_hostname != pickbox_hosts[0]
         or pickbox_others.results | selectattr('rc', 'defined') | selectattr('rc', 'eq', 0) | list | length > 0) }}

- name: Stop if it is not decided what happens to these files
  ansible.builtin.fail:
    msg: >-
      {{ pickbox_folder }} is not empty, and {{ inventory_hostname }} would join a cluster. Set pickbox_existing_files
      to merge, which adds its files to the cluster (if a file differs, one version becomes a conflict copy), or to
      discard-local, which moves extra and different files into `discarded` in the work directory. Nothing was changed.
  when: pickbox_brings_files | bool and pickbox_existing_files == 'refuse'
  any_errors_fatal: true
