pickbox_hosts: "{{ groups[pickbox_group] }}"
pickbox_user: "{{ 'pickbox' if pickbox_owners == 'own' else 'root' }}"
pickbox_token_file: /etc/pickbox/token
# The address keeps the command from depending on the working directory, or on other folders of the host.
pickbox_socket: unix:/run/pickbox/admin.sock
