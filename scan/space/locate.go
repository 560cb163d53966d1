package space

// Locate replaces the directories that name the store and its disks, for example by HOST:DIR.
func (r *Report) Locate(to func(dir string) string) {
	r.Dir = to(r.Dir)
	for _, d := range r.Disks {
		d.Dir = to(d.Dir)
	}
	for i := range r.Backups {
		b := &r.Backups[i]
		b.Advice = b.Advice.MapDirs(to)
		b.Next = b.Advice.String()
	}
	for i, p := range r.Kept {
		r.Kept[i] = p.MapDirs(to)
	}
}
