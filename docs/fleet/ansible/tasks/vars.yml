# What the playbooks derive from the inventory.
repair_files: "{{ remote }}/{{ inventory_hostname }}.files" # one machine can have several entries
is_pd: "{{ 'pd' in group_names }}"
planned: --plan {{ repair_files | quote }}/plan.json --yes
to_ts_flag: "{{ '--to-ts=' ~ to_ts | string | quote if to_ts | default('') else '' }}"
