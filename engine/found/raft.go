package found

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
)

// raftFile is a candidate that reads as file seq of raft-engine.
type raftFile struct {
	*candidate
	seq uint64 // 0: a file of version 1, which can have any number
}

// queue has the sound files of the append queue, by number.
type queue map[uint64]*raftlog.Outline

// raftLogs returns the candidates that may be files of the store's raft-engine.
func (s *search) raftLogs(r *Result) (out []guess, err error) {
	if s.l.Raft != engine.RaftEngine || s.l.NoRaft {
		return nil, nil
	}
	own, err := s.ownRaftFiles()
	if err != nil {
		return nil, err
	}
	files, err := s.raftFiles(r.View, own)
	if len(files) == 0 {
		return nil, err
	}
	sound := queue{}
	for seq, path := range own[raftlog.Append] {
		o, err := raftlog.ReadOutline(s.fs, path, seq)
		if err != nil {
			return nil, err
		}
		if _, more := own[raftlog.Append][seq+1]; o != nil && (o.Whole || !more) {
			sound[seq] = o
		}
	}
	if len(sound) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(sound)))
		all, err := s.extend(r.View, sound, files)
		if err != nil {
			return nil, err
		}
		g := guess{proof: before}
		for _, seq := range slices.Sorted(maps.Keys(all)) {
			g.files = append(g.files, all[seq])
			if seq > first || own[raftlog.Append][seq] != "" {
				g.proof = joined
			}
		}
		if len(all) > 0 {
			out = append(out, g)
		}
	}
	for _, f := range files {
		g, err := s.lone(r.View, f, files, own, len(sound) == 0)
		if err != nil {
			return nil, err
		}
		out = append(out, g...)
	}
	return out, nil
}

// lone returns the guesses for a file that has no neighbour: it begins an append queue of which
// nothing is left, or is a file of the rewrite queue, whose entries are in no order.
func (s *search) lone(view *base.View, f raftFile, files []raftFile, own [2]map[uint64]string,
	noQueue bool) (out []guess, err error) {
	if f.shared && noQueue {
		return nil, nil // it may be the log of another replica on this disk
	}
	if noQueue {
		seq := cmp.Or(f.seq, 1<<20)
		p := s.raftAt(f, raftlog.Append, seq)
		o, err := raftlog.ReadOutline(view.With(p.Path, p.source), p.Path, seq)
		if o == nil {
			return nil, err
		}
		more, err := s.extend(view, queue{seq: o}, files)
		p.Unproven = f.copied && more[seq+1].Path == ""
		more[seq] = p
		g := guess{proof: alone}
		for _, seq := range slices.Sorted(maps.Keys(more)) {
			g.files = append(g.files, more[seq])
		}
		return []guess{g}, err
	}
	if q, _, named := raftlog.ParseFileName(f.name(s.fs)); named && q != raftlog.Rewrite {
		return nil, nil
	}
	rewrites := own[raftlog.Rewrite]
	_, below := rewrites[f.seq-1]
	_, above := rewrites[f.seq+1]
	if path, there := rewrites[f.seq]; there {
		o, err := raftlog.ReadOutline(s.fs, path, f.seq)
		if st, e := s.fs.Stat(path); err != nil || e != nil || o != nil && o.Whole ||
			o == nil && st.Size() > 0 { // most stores have one with nothing but a header
			return nil, err
		}
	} else if !below && !above && len(rewrites) > 0 || f.seq == 0 {
		return nil, nil
	}
	return []guess{{[]placed{s.raftAt(f, raftlog.Rewrite, f.seq)}, cures}}, nil
}

func (s *search) raftAt(f raftFile, q raftlog.Queue, seq uint64) placed {
	return s.at(f.candidate, RaftLog, s.fs.PathJoin(s.l.RaftDir, raftlog.FileName(q, seq)), true)
}

// ownRaftFiles returns the paths of the store's files, by queue and number.
func (s *search) ownRaftFiles() (own [2]map[uint64]string, err error) {
	own = [2]map[uint64]string{{}, {}}
	for _, dir := range []string{s.l.RaftDir, s.l.SpillDir} {
		if dir == "" {
			continue
		}
		names, err := s.fs.List(dir)
		if err != nil && !other(err) {
			return own, base.IO("list", dir, err)
		}
		for _, name := range names {
			if q, seq, ok := raftlog.ParseFileName(name); ok {
				own[q][seq] = s.fs.PathJoin(dir, name)
			}
		}
	}
	return own, nil
}

// raftFiles returns the candidates that read as files of raft-engine.
func (s *search) raftFiles(view *base.View, own [2]map[uint64]string) (out []raftFile, err error) {
	near := map[uint64]bool{1: true} // the numbers whose keys an encrypted file may have
	for seq := range own[raftlog.Append] {
		near[seq-1], near[seq], near[seq+1] = true, true, true
	}
	for _, c := range s.candidates {
		tries := []uint64{0}
		if _, seq, ok := raftlog.ParseFileName(c.name(s.fs)); ok {
			tries[0] = seq
		} else if c.name(s.fs) != "" {
			continue
		} else if c.rekeyed {
			tries = slices.Sorted(maps.Keys(near))
		}
		for _, try := range tries {
			p := s.raftAt(raftFile{c, try}, raftlog.Append, try)
			seq, ok, err := raftlog.NumberOf(view.With(p.Path, p.source), p.Path)
			if err != nil && !other(err) {
				return nil, err
			}
			if ok {
				out = append(out, raftFile{c, cmp.Or(seq, try)})
				break
			}
		}
	}
	// Of several copies of a file, the longest has most.
	slices.SortStableFunc(out, func(a, b raftFile) int {
		return cmp.Compare(b.info.Size(), a.info.Size())
	})
	return out, nil
}

// extend adds to a queue the files that continue its files, or that they continue.
func (s *search) extend(view *base.View, q queue, files []raftFile) (map[uint64]placed, error) {
	added := map[uint64]placed{}
	files = slices.Clone(files)
	for grown := true; grown; {
		grown = false
		for i, f := range files {
			tries := []uint64{f.seq}
			if f.seq == 0 {
				tries = nil
				for _, seq := range slices.Sorted(maps.Keys(q)) {
					tries = append(tries, seq-1, seq+1)
				}
			}
			for _, seq := range tries {
				left, right := q[seq-1], q[seq+1]
				if f.candidate == nil || seq == 0 || q[seq] != nil || left == nil && right == nil {
					continue
				}
				p := s.raftAt(f, raftlog.Append, seq)
				o, err := raftlog.ReadOutline(view.With(p.Path, p.source), p.Path, seq)
				if err != nil {
					return added, err
				}
				if o != nil && (left == nil || o.Continues(left)) &&
					(right == nil || o.Whole && right.Continues(o)) {
					p.Unproven = f.copied
					q[seq], added[seq], files[i].candidate, grown = o, p, nil, true
					break
				}
			}
		}
	}
	for seq, p := range added {
		p.Unproven = p.Unproven && q[seq+1] == nil
		added[seq] = p
	}
	return added, nil
}
