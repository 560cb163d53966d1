# Plans again. The stores answer all questions of the plan on the way.
- ansible.builtin.import_playbook: plan.yml
