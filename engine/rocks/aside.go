package rocks

// A Pass can set SSTs aside, and merge them in only for some keys. This saves reads. For example, a
// rewind sets aside the SSTs that are too old to change. When it needs the old versions of a row,
// it calls Join, reads the row, and calls Leave.

// NewPassWithout opens a pass that reads the tables in aside, by number, only between Join and
// Leave. Their range tombstones count all the time. follow may be nil.
func (cf *CF) NewPassWithout(aside map[uint64]bool, lower, upper []byte, follow Follow) (*Pass,
	error) {
	return cf.newPass(lower, upper, aside, nil, follow)
}

// Join adds the records of the tables that NewPassWithout has set aside, from a user key on. The
// keys must ascend from call to call.
func (p *Pass) Join(user []byte) {
	for _, s := range p.aside {
		if p.err != nil {
			return
		}
		ok, err := s.seek(user, p)
		p.add(s, ok, err)
	}
}

// Leave takes out the records that Join has added.
func (p *Pass) Leave() {
	if len(p.aside) == 0 {
		return
	}
	joined := p.heap
	p.heap = p.heap[:0]
	for _, s := range joined {
		if !s.isAside {
			const onRecord = true
			p.add(s, onRecord, nil)
		}
	}
}

// ReadsAll tells whether the pass reads all tables without Join.
func (p *Pass) ReadsAll() bool { return len(p.aside) == 0 }
