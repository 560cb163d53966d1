# One entry for each store. A machine with two stores has two entries with the same ansible_host.
all:
  vars:
    ansible_become: true
    tool: /usr/local/bin/tikv-repair # on this machine; the playbooks copy it to the others
    work: "{{ playbook_dir }}/work" # on this machine: reports, plan, results
    remote: /var/tmp/tikv-repair # the same on the others, while a playbook runs
    run: "{{ remote }}/tikv-repair" # for encrypted stores add --master-key-file=FILE
  children:
    tikv:
      vars: { data_dir: /data/tikv }
      hosts:
        tikv-1: { ansible_host: 10.0.1.1 }
        tikv-2: { ansible_host: 10.0.1.2 }
        tikv-3: { ansible_host: 10.0.1.3 }
        tikv-4: { ansible_host: 10.0.1.4 }
        tikv-5: { ansible_host: 10.0.1.5 }
    lost: # for ever. address is the one that PD knows
      hosts:
        tikv-3: { address: "10.0.1.3:20160" }
        tikv-4: { address: "10.0.1.4:20160" }
        tikv-5: { address: "10.0.1.5:20160" }
    pd: # all members that are left
      vars: { data_dir: /data/pd }
      hosts:
        pd-1: { ansible_host: 10.0.1.9 }
