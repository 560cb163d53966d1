# plan_flags are more flags of tikv-repair plan, such as --force=empty-region.
- ansible.builtin.import_tasks: step.yml
  vars: { step: plan }
