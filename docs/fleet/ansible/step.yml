# Runs one step of ../steps.sh on this machine. tikv-repair reaches the hosts through ssh, with the
# settings that Ansible has for each.
- name: Work out how each host is reached
  vars:
    ssh: { plugin_type: connection, plugin_name: ssh }
    user: "{{ lookup('ansible.builtin.config', 'remote_user', **ssh) }}"
    ssh_port: "{{ lookup('ansible.builtin.config', 'port', **ssh) }}"
    key: "{{ lookup('ansible.builtin.config', 'private_key_file', **ssh) }}"
    through_ssh: >-
      {{ lookup('ansible.builtin.config', 'ssh_executable', **ssh) | quote }} -T -o BatchMode=yes
      {{ query('ansible.builtin.config', 'ssh_args', 'ssh_common_args', 'ssh_extra_args', **ssh)
      | select | join(' ') }}
      {{ '' if lookup('ansible.builtin.config', 'host_key_checking', **ssh)
      else '-o StrictHostKeyChecking=no' }}
      {{ '-l ' ~ user | quote if user else '' }} {{ '-p ' ~ ssh_port if ssh_port else '' }}
      {{ '-i ' ~ key | expanduser | quote if key else '' }}
      -o ConnectTimeout=12 {{ ansible_host | default(inventory_hostname) | quote }}
    known: { local: "", ssh: "{{ through_ssh }}", smart: "{{ through_ssh }}" }
  ansible.builtin.set_fact:
    repair_login: >-
      {{ rsh if rsh is defined else known[ansible_connection | default('ssh') | split('.') | last]
      | mandatory('set rsh: the command that runs a program on this host') }}
      {{ 'env TMPDIR=' ~ remote | quote if remote is defined else '' }}
    repair_dir: "{{ inventory_hostname }}:{{ data_dir }}"
    repair_flags: "{{ (' ' ~ run | default('')) | regex_search(' -.*') | default('', true) }}"

- name: Run the step {{ step }}
  run_once: true
  delegate_to: localhost
  vars:
    ansible_become: false
    left: "{{ (groups.tikv + groups.pd | default([])) | reject('in', groups.lost | default([])) }}"
    dirs: "{{ dict(left | zip(left | map('extract', hostvars, 'repair_dir'))) }}"
  block:
    - name: Refuse to leave out hosts, and flags that differ
      ansible.builtin.assert:
        quiet: true
        that:
          - ansible_limit is not defined
          - left | map('extract', hostvars, 'repair_flags') | unique | length == 1
        fail_msg: a step takes all hosts, with the same flags in run. Leave --limit out
    - name: "{{ step }}"
      environment:
        TOOL: "{{ tool }}"
        WORK: "{{ work }}"
        TO_TS: "{{ to_ts | default('') }}"
        FLAGS: "{{ repair_flags }}"
        TIKV_REPAIR_RSH: sh -c "$LOGINS" rsh
        LOGINS: >-
          case $1 in {% for h in left %}{{ h | quote }}) exec {{ hostvars[h].repair_login }} sh ;;
          {% endfor %} esac
      ansible.builtin.shell:
        executable: bash
        cmd: |
          . {{ (playbook_dir ~ '/../steps.sh') | quote }}
          stores=({{ left | select('in', groups.tikv) | map('extract', dirs) | map('quote') | join(' ') }})
          pds=({{ left | reject('in', groups.tikv) | map('extract', dirs) | map('quote') | join(' ') }})
          lost=({{ groups.lost | default([]) | reject('in', groups.pd | default([]) | difference(groups.tikv))
                   | map('extract', hostvars, 'address') | map('quote') | join(' ') }})
          step {{ step }} {{ plan_flags | default('') if step == 'plan' else '' }} 2>&1
      register: ran
      failed_when: false
    - name: Show the result
      ansible.builtin.debug: { var: ran.stdout_lines }
    - name: Stop if it has failed
      ansible.builtin.fail: { msg: "{{ step }} has ended with status {{ ran.rc }}: see above" }
      when: ran.rc != 0
