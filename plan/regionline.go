package plan

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"math"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// decodeRegion decodes the line of a region. Nearly all lines of a report are such lines.
func decodeRegion(line []byte) (*PeerReport, error) {
	p := &PeerReport{PeerRecords: &PeerRecords{Region: new(raftstate.Region)}}
	if l := (regionLine{rest: line}); l.peer(p) {
		return p, nil
	}
	p = new(PeerReport)
	if err := json.Unmarshal(line, p); err != nil {
		return nil, err
	}
	if p.PeerRecords == nil || p.Region == nil {
		return nil, errors.New("a region line without the region's descriptor")
	}
	return p, nil
}

// regionLine reads the line of a region many times as fast as encoding/json. It knows the fields of
// usual replicas and tombstones, in the order in which MarshalLine writes them. It fails on all
// other lines: encoding/json decodes these.
type regionLine struct {
	rest   []byte
	failed bool
}

// peer sets all fields of p. It returns false if encoding/json has to decode the line.
func (l *regionLine) peer(p *PeerReport) bool {
	l.number(`{"kind":"region","store_id":`, &p.StoreID)
	l.text(`,"fingerprint":`, &p.Fingerprint)
	l.number(`,"data_bytes":`, &p.Bytes)
	l.number(`,"region_id":`, &p.RegionID)
	l.region(`,"region":{"id":`, p.Region)
	if l.has(`,"merge_state":`) {
		m := &raftstate.MergeState{Target: new(raftstate.Region)}
		l.number(`{"min_index":`, &m.MinIndex)
		l.region(`,"target":{"id":`, m.Target)
		l.number(`,"commit":`, &m.Commit)
		l.want(`}`)
		p.MergeState = m
	}
	l.text(`,"state":`, &p.State)
	p.Usable = l.has(`,"usable":true`)
	if !p.Usable {
		l.want(`,"usable":false`)
	}
	p.NoRaft = l.has(`,"no_raft_state":true`)
	p.NoApply = l.has(`,"no_apply_state":true`)
	if l.has(`,"unusable_reason":`) {
		p.Reason = string(l.quoted())
	}
	l.number(`,"truncated":{"index":`, &p.Truncated.Index)
	l.number(`,"term":`, &p.Truncated.Term)
	l.number(`},"applied":`, &p.Applied)
	l.number(`,"applied_term":`, &p.AppliedTerm)
	l.number(`,"last":`, &p.Last)
	l.number(`,"last_term":`, &p.LastTerm)
	l.number(`,"commit":`, &p.Commit)
	l.number(`,"commit_term":`, &p.CommitTerm)
	l.number(`,"hard_state_term":`, &p.HardTerm)
	l.number(`,"hard_state_vote":`, &p.Vote)
	l.number(`,"hard_state_commit":`, &p.HardCommit)
	if l.has(`,"log":[`) {
		for more := true; more; more = l.has(`,`) {
			p.Log = append(p.Log, l.group())
		}
		l.want(`]`)
	}
	if l.has(`,"entry_sums":`) {
		p.Sums = EntrySums(l.quoted())
	}
	l.want(`}`)
	return !l.failed && len(l.rest) == 0
}

func (l *regionLine) region(label string, r *raftstate.Region) {
	l.number(label, &r.ID)
	l.text(`,"start_key":`, &r.StartKey)
	l.text(`,"end_key":`, &r.EndKey)
	l.want(`,"region_epoch":`)
	l.epoch(&r.Epoch)
	l.want(`,"peers":[`)
	for more := true; more; more = l.has(`,`) {
		var p raftstate.Peer
		l.number(`{"id":`, &p.ID)
		l.number(`,"store_id":`, &p.StoreID)
		l.text(`,"role":`, &p.Role)
		p.IsWitness = l.has(`,"is_witness":true`)
		l.want(`}`)
		r.Peers = append(r.Peers, p)
	}
	l.want(`]}`)
}

func (l *regionLine) epoch(e *raftstate.Epoch) {
	l.number(`{"conf_ver":`, &e.ConfVer)
	l.number(`,"version":`, &e.Version)
	l.want(`}`)
}

func (l *regionLine) group() (g LogGroup) {
	l.number(`{"first":`, &g.First)
	l.number(`,"last":`, &g.Last)
	l.number(`,"term":`, &g.Term)
	l.text(`,"group":`, &g.Kind)
	if l.has(`,"epoch":`) {
		l.epoch(&g.Epoch)
	}
	if l.has(`,"admin":`) {
		g.Admin = l.admin()
	}
	if l.has(`,"write":`) {
		g.Write = l.writes()
	}
	l.want(`}`)
	return g
}

// admin reads CompactLog, which every log has. All other commands are left to encoding/json.
func (l *regionLine) admin() *raftstate.Admin {
	a := new(raftstate.Admin)
	if l.has(`{"cmd_type":"CompactLog","compact_index":`) {
		a.Type = raftstate.AdminCompactLog
		l.number(``, &a.CompactIndex)
		l.number(`,"compact_term":`, &a.CompactTerm)
		l.want(`}`)
		return a
	}
	for i, depth := 0, 0; i < len(l.rest); i++ { // no string in a command has a brace
		depth += Btoi(l.rest[i] == '{') - Btoi(l.rest[i] == '}')
		if depth == 0 {
			l.failed = l.failed || json.Unmarshal(l.rest[:i+1], a) != nil
			l.rest = l.rest[i+1:]
			return a
		}
	}
	l.failed = true
	return nil
}

func (l *regionLine) writes() *raftstate.WriteSum {
	w := new(raftstate.WriteSum)
	l.number(`{"records":`, &w.Records)
	l.optional(`,"versions":`, &w.Versions)
	for _, f := range []struct {
		label string
		to    encoding.TextUnmarshaler
	}{
		{`,"min_commit_ts":`, &w.MinCommitTS}, {`,"max_commit_ts":`, &w.MaxCommitTS},
		{`,"min_start_ts":`, &w.MinStartTS}, {`,"max_start_ts":`, &w.MaxStartTS},
	} {
		if l.has(f.label) {
			l.text(``, f.to)
		}
	}
	l.optional(`,"unstamped":`, &w.Unstamped)
	l.optional(`,"delete_ranges":`, &w.DeleteRanges)
	l.optional(`,"ingests":`, &w.Ingests)
	l.want(`}`)
	return w
}

// has skips s. It returns false if the line does not go on with s.
func (l *regionLine) has(s string) bool {
	if len(l.rest) < len(s) || string(l.rest[:len(s)]) != s {
		return false
	}
	l.rest = l.rest[len(s):]
	return true
}

func (l *regionLine) want(s string) { l.failed = !l.has(s) || l.failed }

// number reads a field with an unsigned integer.
func (l *regionLine) number(label string, to *uint64) {
	l.want(label)
	n, v := 0, uint64(0)
	for ; n < len(l.rest) && l.rest[n]-'0' <= 9; n++ {
		if v > (math.MaxUint64-9)/10 {
			l.failed = true
		}
		v = v*10 + uint64(l.rest[n]-'0')
	}
	if n == 0 || n > 1 && l.rest[0] == '0' {
		l.failed = true
	}
	l.rest, *to = l.rest[n:], v
}

// optional reads a number that MarshalLine leaves out if it is 0.
func (l *regionLine) optional(label string, to *uint64) {
	if l.has(label) {
		l.number(``, to)
	}
}

// text reads a field with a string that v understands.
func (l *regionLine) text(label string, v encoding.TextUnmarshaler) {
	l.want(label)
	if s := l.quoted(); !l.failed {
		l.failed = v.UnmarshalText(s) != nil
	}
}

// quoted reads a string of ASCII without escapes.
func (l *regionLine) quoted() []byte {
	l.want(`"`)
	n := bytes.IndexByte(l.rest, '"')
	for _, c := range l.rest[:max(n, 0)] {
		l.failed = l.failed || c < ' ' || c >= 0x7f || c == '\\'
	}
	if n < 0 || l.failed {
		l.failed = true
		return nil
	}
	s := l.rest[:n]
	l.rest = l.rest[n+1:]
	return s
}
