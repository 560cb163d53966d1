package plan

import (
	"bytes"
	"encoding"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// decode decodes the line of a region. Nearly all lines of a report are such lines. The result is
// valid until the next call.
func (l *regionLine) decode(line []byte) (*PeerReport, error) {
	if p := l.peer(line); p != nil {
		return p, nil
	}
	p := new(PeerReport)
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
	line   []byte
	at     int // the bytes before it are read
	failed bool

	peerBuffer
	compact []raftstate.Admin
}

// IsTombstone is the Reason of a tombstone.
const IsTombstone = "it is a tombstone"

// tombstoneEnd is the rest of the line of a tombstone, after its region. In a cluster that moves
// regions, half of the lines end so.
const tombstoneEnd = `,"state":"Tombstone","usable":false,"no_raft_state":true,` +
	`"no_apply_state":true,"unusable_reason":"` + IsTombstone + `","truncated":{"index":0,` +
	`"term":0},"applied":0,"applied_term":0,"last":0,"last_term":0,"commit":0,"commit_term":0,` +
	`"hard_state_term":0,"hard_state_vote":0,"hard_state_commit":0}`

// peer returns nil if encoding/json has to decode the line.
func (l *regionLine) peer(line []byte) *PeerReport {
	l.reset()
	l.line, l.at, l.failed, l.compact = line, 0, false, l.compact[:0]
	p := next(&l.peers)
	p.PeerRecords = next(&l.records)
	p.Region = next(&l.regions)
	l.number(`{"kind":"region","store_id":`, &p.StoreID)
	if f := l.hex(`,"fingerprint":"`); len(f) == len(p.Fingerprint) {
		p.Fingerprint = Fingerprint(f)
	} else if f != nil {
		return nil
	}
	l.number(`,"data_bytes":`, &p.Bytes)
	l.number(`,"region_id":`, &p.RegionID)
	l.region(`,"region":{"id":`, p.Region)
	if l.has(`,"merge_state":`) {
		m := &raftstate.MergeState{Target: new(raftstate.Region)}
		l.number(`{"min_index":`, &m.MinIndex)
		l.region(`,"target":{"id":`, m.Target)
		l.number(`,"commit":`, &m.Commit)
		l.want(`}`)
		m.Target.StartKey = bytes.Clone(m.Target.StartKey) // Input.AddPeer keeps m as it is
		m.Target.EndKey, m.Target.Peers = bytes.Clone(m.Target.EndKey), slices.Clone(m.Target.Peers)
		p.MergeState = m
	}
	if string(l.rest()) == tombstoneEnd && !l.failed {
		p.State, p.NoRaft, p.NoApply, p.Reason = raftstate.Tombstone, true, true, IsTombstone
		return p
	}
	if !l.has(`,"state":"Normal"`) {
		l.text(`,"state":`, &p.State)
	}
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
			l.group(next(&l.groups))
		}
		p.Log = l.groups
		l.want(`]`)
	}
	if l.has(`,"entry_sums":`) {
		p.Sums = EntrySums(l.quoted())
	}
	l.want(`}`)
	if l.failed || l.at < len(line) {
		return nil
	}
	return p
}

func (l *regionLine) region(label string, r *raftstate.Region) {
	l.number(label, &r.ID)
	r.StartKey, r.EndKey = l.hex(`,"start_key":"`), l.hex(`,"end_key":"`)
	l.want(`,"region_epoch":`)
	l.epoch(&r.Epoch)
	l.want(`,"peers":[`)
	first := len(l.members)
	for more := true; more; more = l.has(`,`) {
		p := next(&l.members)
		l.number(`{"id":`, &p.ID)
		l.number(`,"store_id":`, &p.StoreID)
		if !l.has(`,"role":"Voter"`) {
			l.text(`,"role":`, &p.Role)
		}
		p.IsWitness = l.has(`,"is_witness":true`)
		l.want(`}`)
	}
	r.Peers = from(l.members, first)
	l.want(`]}`)
}

func (l *regionLine) epoch(e *raftstate.Epoch) {
	l.number(`{"conf_ver":`, &e.ConfVer)
	l.number(`,"version":`, &e.Version)
	l.want(`}`)
}

func (l *regionLine) group(g *LogGroup) {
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
}

// admin reads CompactLog, which every log has. All other commands are left to encoding/json.
func (l *regionLine) admin() *raftstate.Admin {
	if l.has(`{"cmd_type":"CompactLog"`) {
		a := next(&l.compact)
		a.Type = raftstate.AdminCompactLog
		l.optional(`,"compact_index":`, &a.CompactIndex)
		l.optional(`,"compact_term":`, &a.CompactTerm)
		l.want(`}`)
		return a
	}
	a := new(raftstate.Admin)
	for i, depth := 0, 0; i < len(l.rest()); i++ { // no string in a command has a brace
		depth += Btoi(l.rest()[i] == '{') - Btoi(l.rest()[i] == '}')
		if depth == 0 {
			l.failed = l.failed || json.Unmarshal(l.rest()[:i+1], a) != nil
			l.at += i + 1
			return a
		}
	}
	l.failed = true
	return nil
}

func (l *regionLine) writes() *raftstate.WriteSum {
	w := next(&l.sums)
	l.number(`{"records":`, &w.Records)
	l.optional(`,"versions":`, &w.Versions)
	l.timestamp(`,"min_commit_ts":"`, &w.MinCommitTS)
	l.timestamp(`,"max_commit_ts":"`, &w.MaxCommitTS)
	l.timestamp(`,"min_start_ts":"`, &w.MinStartTS)
	l.timestamp(`,"max_start_ts":"`, &w.MaxStartTS)
	l.optional(`,"unstamped":`, &w.Unstamped)
	l.optional(`,"delete_ranges":`, &w.DeleteRanges)
	l.optional(`,"ingests":`, &w.Ingests)
	l.want(`}`)
	return w
}

func (l *regionLine) rest() []byte { return l.line[l.at:] }

// has skips s. It returns false if the line does not go on with s.
func (l *regionLine) has(s string) bool {
	if rest := l.rest(); len(rest) < len(s) || string(rest[:len(s)]) != s {
		return false
	}
	l.at += len(s)
	return true
}

func (l *regionLine) want(s string) { l.failed = !l.has(s) || l.failed }

// number reads a field with an unsigned integer of up to 19 digits. These cannot overflow.
func (l *regionLine) number(label string, to *uint64) {
	rest, n, v := l.rest(), 0, uint64(0)
	if len(rest) < len(label) || string(rest[:len(label)]) != label {
		l.failed = true
		return
	}
	for rest = rest[len(label):]; n < len(rest) && rest[n]-'0' <= 9; n++ {
		v = v*10 + uint64(rest[n]-'0')
	}
	if n == 0 || n > 19 || n > 1 && rest[0] == '0' {
		l.failed = true
	}
	l.at, *to = l.at+len(label)+n, v
}

// timestamp reads a timestamp that MarshalLine leaves out if it is 0.
func (l *regionLine) timestamp(label string, to *mvcc.TS) {
	if l.has(label) {
		l.number(``, (*uint64)(to))
		l.want(`"`)
	}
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

// hex reads hex digits up to a quotation mark. It returns nil if there are none.
func (l *regionLine) hex(label string) []byte {
	l.want(label)
	n, first := bytes.IndexByte(l.rest(), '"'), len(l.keys)
	var err error
	if l.keys, err = hex.AppendDecode(l.keys, l.rest()[:max(n, 0)]); n < 0 || err != nil {
		l.failed = true
	}
	l.at += n + 1
	return from(l.keys, first)
}

// quoted reads a string of ASCII without escapes.
func (l *regionLine) quoted() []byte {
	l.want(`"`)
	n := bytes.IndexByte(l.rest(), '"')
	for _, c := range l.rest()[:max(n, 0)] {
		l.failed = l.failed || c < ' ' || c >= 0x7f || c == '\\'
	}
	if n < 0 || l.failed {
		l.failed = true
		return nil
	}
	s := l.rest()[:n]
	l.at += n + 1
	return s
}
