- name: Refuse if stores have changed already
  run_once: true
  ansible.builtin.fail:
    msg: >-
      apply.yml has begun: run it again, or undo.yml.
      If TiKV has run since, move {{ work }} away: it is of an old repair
  when: work is directory and query('ansible.builtin.fileglob', work ~ '/*.result') | length > 0
