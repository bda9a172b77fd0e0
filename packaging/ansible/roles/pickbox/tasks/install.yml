- name: Copy the package
  ansible.builtin.copy:
    src: "{{ pickbox_package }}"
    dest: /var/cache/pickbox.deb
    mode: "0644"

# An upgrade restarts the daemon, so the hosts take turns.
- name: Install the package
  ansible.builtin.apt:
    deb: /var/cache/pickbox.deb
  throttle: 1

- name: Create the directories
  ansible.builtin.file:
    path: "{{ item.path }}"
    state: directory
    owner: "{{ item.owner }}"
  loop:
    - {path: "{{ pickbox_directory }}", owner: "{{ pickbox_user }}"}
    - {path: /etc/systemd/system/pickboxd.service.d, owner: root}

# The daemon would make it private. A member's folder is never created: it may only be unmounted.
- name: Create the folder of a new node
  ansible.builtin.command:
    argv: [install, -d, -m, "755", -o, "{{ pickbox_user }}", -g, "{{ pickbox_user }}", "{{ pickbox_folder }}"]
    creates: "{{ pickbox_folder }}"
  when: not pickbox_state.stat.exists

# The folder is empty, or all files in it belong to this user.
- name: Give the folder of a new node to the daemon
  ansible.builtin.file:
    path: "{{ pickbox_folder }}"
    state: directory
    owner: "{{ pickbox_user }}"
  when: not pickbox_state.stat.exists and pickbox_user != 'root'

- name: Read the unit settings for a daemon that keeps owners
  ansible.builtin.slurp:
    src: /usr/share/pickbox/pickboxd-root.conf
  register: pickbox_root_unit
  when: pickbox_user == 'root'

- name: Write the unit settings
  ansible.builtin.template:
    src: service.conf.j2
    dest: /etc/systemd/system/pickboxd.service.d/ansible.conf
    mode: "0644"
  register: pickbox_unit

- name: Write the settings
  ansible.builtin.template:
    src: pickbox.toml.j2
    dest: /etc/pickbox/pickbox.toml
    mode: "0644"
    validate: pickboxd --check-config --config %s
  register: pickbox_config
