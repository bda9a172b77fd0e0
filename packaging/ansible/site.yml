# ansible-playbook -i inventory.ini site.yml -e pickbox_package=/path/to/pickbox.deb
- name: Replicate a folder across the hosts of the group pickbox
  hosts: pickbox
  become: true
  gather_facts: false
  roles: [pickbox]
