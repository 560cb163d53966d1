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
func (l *regionLine) peer(b fields) *PeerReport {
	l.reset()
	l.compact = l.compact[:0]
	p := next(&l.peers)
	p.PeerRecords = next(&l.records)
	p.Region = next(&l.regions)
	b = b.number(`{"kind":"region","store_id":`, &p.StoreID)
	b, f := b.want(`,"fingerprint":"`).hex(&l.keys)
	if len(f) == len(p.Fingerprint) {
		p.Fingerprint = Fingerprint(f)
	} else if f != nil {
		return nil
	}
	b = b.number(`,"data_bytes":`, &p.Bytes).number(`,"region_id":`, &p.RegionID)
	b = l.region(b.want(`,"region":`), p.Region)
	var ok bool
	if b, ok = b.skip(`,"merge_state":`); ok {
		m := &raftstate.MergeState{Target: new(raftstate.Region)}
		b = l.region(b.number(`{"min_index":`, &m.MinIndex).want(`,"target":`), m.Target)
		b = b.number(`,"commit":`, &m.Commit).want(`}`)
		m.Target.StartKey = bytes.Clone(m.Target.StartKey) // Input.AddPeer keeps m as it is
		m.Target.EndKey, m.Target.Peers = bytes.Clone(m.Target.EndKey), slices.Clone(m.Target.Peers)
		p.MergeState = m
	}
	if string(b) == tombstoneEnd {
		p.State, p.NoRaft, p.NoApply, p.Reason = raftstate.Tombstone, true, true, IsTombstone
		return p
	}
	if b, ok = b.skip(`,"state":"Normal"`); !ok {
		b = b.want(`,"state":`).text(&p.State)
	}
	if b, p.Usable = b.skip(`,"usable":true`); !p.Usable {
		b = b.want(`,"usable":false`)
	}
	b, p.NoRaft = b.skip(`,"no_raft_state":true`)
	b, p.NoApply = b.skip(`,"no_apply_state":true`)
	if b, ok = b.skip(`,"unusable_reason":`); ok {
		b, f = b.quoted()
		p.Reason = string(f)
	}
	b = b.number(`,"truncated":{"index":`, &p.Truncated.Index).
		number(`,"term":`, &p.Truncated.Term).
		number(`},"applied":`, &p.Applied).
		number(`,"applied_term":`, &p.AppliedTerm).
		number(`,"last":`, &p.Last).
		number(`,"last_term":`, &p.LastTerm).
		number(`,"commit":`, &p.Commit).
		number(`,"commit_term":`, &p.CommitTerm).
		number(`,"hard_state_term":`, &p.HardTerm).
		number(`,"hard_state_vote":`, &p.Vote).
		number(`,"hard_state_commit":`, &p.HardCommit)
	if b, ok = b.skip(`,"log":[`); ok {
		for ; ok; b, ok = b.skip(`,`) {
			b = l.group(b, next(&l.groups))
		}
		p.Log, b = l.groups, b.want(`]`)
	}
	if b, ok = b.skip(`,"entry_sums":`); ok {
		b, f = b.quoted()
		p.Sums = EntrySums(f)
	}
	if string(b) != `}` {
		return nil
	}
	return p
}

func (l *regionLine) region(b fields, r *raftstate.Region) fields {
	b, r.StartKey = b.number(`{"id":`, &r.ID).want(`,"start_key":"`).hex(&l.keys)
	b, r.EndKey = b.want(`,"end_key":"`).hex(&l.keys)
	b = b.number(`,"region_epoch":{"conf_ver":`, &r.Epoch.ConfVer).
		number(`,"version":`, &r.Epoch.Version).want(`},"peers":[`)
	first := len(l.members)
	for ok := true; ok; b, ok = b.skip(`,`) {
		p := next(&l.members)
		b = b.number(`{"id":`, &p.ID).number(`,"store_id":`, &p.StoreID)
		if b, ok = b.skip(`,"role":"Voter"}`); !ok {
			b, p.IsWitness = b.want(`,"role":`).text(&p.Role).skip(`,"is_witness":true`)
			b = b.want(`}`)
		}
	}
	r.Peers = from(l.members, first)
	return b.want(`]}`)
}

func (l *regionLine) group(b fields, g *LogGroup) fields {
	b, ok := b.number(`{"first":`, &g.First).number(`,"last":`, &g.Last).
		number(`,"term":`, &g.Term).skip(`,"group":"write"`)
	g.Kind = GroupWrite
	if !ok {
		b = b.want(`,"group":`).text(&g.Kind)
	}
	if b, ok = b.skip(`,"epoch":`); ok {
		b = b.number(`{"conf_ver":`, &g.Epoch.ConfVer).number(`,"version":`, &g.Epoch.Version).
			want(`}`)
	}
	if b, ok = b.skip(`,"admin":`); ok {
		b, g.Admin = l.admin(b)
	}
	if b, ok = b.skip(`,"write":`); ok {
		g.Write = next(&l.sums)
		b = b.writes(g.Write)
	}
	return b.want(`}`)
}

// admin reads CompactLog, which every log has. All other commands are left to encoding/json.
func (l *regionLine) admin(b fields) (fields, *raftstate.Admin) {
	if b, ok := b.skip(`{"cmd_type":"CompactLog"`); ok {
		a := next(&l.compact)
		a.Type = raftstate.AdminCompactLog
		return b.optional(`,"compact_index":`, &a.CompactIndex).
			optional(`,"compact_term":`, &a.CompactTerm).want(`}`), a
	}
	a, depth := new(raftstate.Admin), 0
	for i, c := range b { // no string in a command has a brace
		if depth += Btoi(c == '{') - Btoi(c == '}'); depth == 0 {
			if json.Unmarshal(b[:i+1], a) != nil {
				break
			}
			return b[i+1:], a
		}
	}
	return nil, nil
}

// fields is the unread rest of a line. Its methods return the rest after what they read, or nil if
// the line goes on otherwise. All later reads then fail, too.
type fields []byte

func (b fields) writes(w *raftstate.WriteSum) fields {
	b = b.number(`{"records":`, &w.Records).optional(`,"versions":`, &w.Versions).
		timestamp(`,"min_commit_ts":"`, &w.MinCommitTS).
		timestamp(`,"max_commit_ts":"`, &w.MaxCommitTS)
	if b, ok := b.skip(`}`); ok {
		return b
	}
	return b.timestamp(`,"min_start_ts":"`, &w.MinStartTS).
		timestamp(`,"max_start_ts":"`, &w.MaxStartTS).
		optional(`,"unstamped":`, &w.Unstamped).
		optional(`,"delete_ranges":`, &w.DeleteRanges).
		optional(`,"ingests":`, &w.Ingests).want(`}`)
}

// skip returns b and false if the line does not go on with s.
func (b fields) skip(s string) (fields, bool) {
	if len(b) < len(s) || string(b[:len(s)]) != s {
		return b, false
	}
	return b[len(s):], true
}

func (b fields) want(s string) fields {
	if b, ok := b.skip(s); ok {
		return b
	}
	return nil
}

// number reads a field with an unsigned integer.
func (b fields) number(label string, to *uint64) fields { return b.want(label).digits(to) }

// digits reads up to 19 digits. These cannot overflow.
func (b fields) digits(to *uint64) fields {
	n, v := 0, uint64(0)
	for ; n < len(b) && b[n]-'0' <= 9; n++ {
		v = v*10 + uint64(b[n]-'0')
	}
	*to = v
	if n == 0 || n > 19 || n > 1 && b[0] == '0' {
		return nil
	}
	return b[n:]
}

// timestamp reads a timestamp that MarshalLine leaves out if it is 0.
func (b fields) timestamp(label string, to *mvcc.TS) fields {
	if b, ok := b.skip(label); ok {
		return b.digits((*uint64)(to)).want(`"`)
	}
	return b
}

// optional reads a number that MarshalLine leaves out if it is 0.
func (b fields) optional(label string, to *uint64) fields {
	if b, ok := b.skip(label); ok {
		return b.digits(to)
	}
	return b
}

// text reads a string that v understands.
func (b fields) text(v encoding.TextUnmarshaler) fields {
	b, s := b.quoted()
	if b == nil || v.UnmarshalText(s) != nil {
		return nil
	}
	return b
}

// hex reads hex digits and a quotation mark, and appends the bytes to keys. It returns these bytes;
// nil if there are none.
func (b fields) hex(keys *[]byte) (fields, []byte) {
	n, first := bytes.IndexByte(b, '"'), len(*keys)
	var err error
	if *keys, err = hex.AppendDecode(*keys, b[:max(n, 0)]); n < 0 || err != nil {
		return nil, nil
	}
	return b[n+1:], from(*keys, first)
}

// quoted reads a string of ASCII without escapes.
func (b fields) quoted() (fields, []byte) {
	b = b.want(`"`)
	for i, c := range b {
		if c == '"' {
			return b[i+1:], b[:i]
		} else if c < ' ' || c >= 0x7f || c == '\\' {
			break
		}
	}
	return nil, nil
}
