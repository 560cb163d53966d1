# Plans again from the reports that plan.yml has fetched.
- import_playbook: plan.yml
  vars: { keep_reports: true }
