package report

import (
	"bytes"
	"encoding"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file is a fast parser for the "region" lines of a report, which are JSON. It expects the
// exact bytes that MarshalLine writes, and leaves every other line to encoding/json.

// decode decodes the line of a region. Nearly all lines of a report are such lines. The result is
// valid until the next call.
func (l *regionLine) decode(line []byte) (*PeerReport, error) {
	if p := l.readPeer(line); p != nil {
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
	// peerBuffer is the memory of the result. Each line reuses it.
	peerBuffer
	// compact is the same for the CompactLog commands of the line.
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

// readPeer parses an entire line. It returns nil if encoding/json has to decode the line.
func (l *regionLine) readPeer(b lineRest) *PeerReport {
	l.reset()
	l.compact = l.compact[:0]
	p := appendZero(&l.peers)
	p.PeerRecords = appendZero(&l.records)
	p.Region = appendZero(&l.regions)
	// The fields must come in this order. After a mismatch, the test for the closing brace fails.
	b = b.number(`{"kind":"region","store_id":`, &p.StoreID)
	b, f := b.expect(`,"fingerprint":"`).hex(&l.keys)
	if len(f) == len(p.Fingerprint) {
		p.Fingerprint = replicastate.Fingerprint(f)
	} else if f != nil {
		return nil
	}
	b = b.number(`,"data_bytes":`, &p.Bytes).number(`,"region_id":`, &p.RegionID)
	b = l.readRegion(b.expect(`,"region":`), p.Region)
	var ok bool
	if b, ok = b.skip(`,"merge_state":`); ok {
		m := &raftstate.MergeState{Target: new(raftstate.Region)}
		b = l.readRegion(b.number(`{"min_index":`, &m.MinIndex).expect(`,"target":`), m.Target)
		b = b.number(`,"commit":`, &m.Commit).expect(`}`)
		m.Target.StartKey = bytes.Clone(m.Target.StartKey) // Input.AddPeer keeps m as it is
		m.Target.EndKey, m.Target.Peers = bytes.Clone(m.Target.EndKey), slices.Clone(m.Target.Peers)
		p.MergeState = m
	}
	if string(b) == tombstoneEnd {
		p.State, p.NoRaft, p.NoApply, p.Reason = raftstate.Tombstone, true, true, IsTombstone
		return p
	}
	if b, ok = b.skip(`,"state":"Normal"`); !ok {
		b = b.expect(`,"state":`).text(&p.State)
	}
	if b, p.Usable = b.skip(`,"usable":true`); !p.Usable {
		b = b.expect(`,"usable":false`)
	}
	b, p.NoRaft = b.skip(`,"no_raft_state":true`)
	b, p.NoApply = b.skip(`,"no_apply_state":true`)
	if b, ok = b.skip(`,"unusable_reason":`); ok {
		b, f = b.readString()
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
			b = l.readGroup(b, appendZero(&l.groups))
		}
		p.Log, b = l.groups, b.expect(`]`)
	}
	if b, ok = b.skip(`,"entry_sums":`); ok {
		b, f = b.readString()
		p.Sums = EntrySums(f)
	}
	if string(b) != `}` {
		return nil
	}
	return p
}

func (l *regionLine) readRegion(b lineRest, r *raftstate.Region) lineRest {
	b, r.StartKey = b.number(`{"id":`, &r.ID).expect(`,"start_key":"`).hex(&l.keys)
	b, r.EndKey = b.expect(`,"end_key":"`).hex(&l.keys)
	b = b.number(`,"region_epoch":{"conf_ver":`, &r.Epoch.ConfVer).
		number(`,"version":`, &r.Epoch.Version).expect(`},"peers":[`)
	first := len(l.members)
	for ok := true; ok; b, ok = b.skip(`,`) {
		p := appendZero(&l.members)
		b = b.number(`{"id":`, &p.ID).number(`,"store_id":`, &p.StoreID)
		if b, ok = b.skip(`,"role":"Voter"}`); !ok {
			b, p.IsWitness = b.expect(`,"role":`).text(&p.Role).skip(`,"is_witness":true`)
			b = b.expect(`}`)
		}
	}
	r.Peers = sliceFrom(l.members, first)
	return b.expect(`]}`)
}

func (l *regionLine) readGroup(b lineRest, g *LogGroup) lineRest {
	b, ok := b.number(`{"first":`, &g.First).number(`,"last":`, &g.Last).
		number(`,"term":`, &g.Term).skip(`,"group":"write"`)
	g.Kind = GroupWrite
	if !ok {
		b = b.expect(`,"group":`).text(&g.Kind)
	}
	if b, ok = b.skip(`,"epoch":`); ok {
		b = b.number(`{"conf_ver":`, &g.Epoch.ConfVer).number(`,"version":`, &g.Epoch.Version).
			expect(`}`)
	}
	if b, ok = b.skip(`,"admin":`); ok {
		b, g.Admin = l.readAdmin(b)
	}
	if b, ok = b.skip(`,"write":`); ok {
		g.Write = appendZero(&l.sums)
		b = b.readWriteSum(g.Write)
	}
	return b.expect(`}`)
}

// readAdmin reads CompactLog, which every log has. All other commands are left to encoding/json.
func (l *regionLine) readAdmin(b lineRest) (lineRest, *raftstate.Admin) {
	if b, ok := b.skip(`{"cmd_type":"CompactLog"`); ok {
		a := appendZero(&l.compact)
		a.Type = raftstate.AdminCompactLog
		return b.optionalNumber(`,"compact_index":`, &a.CompactIndex).
			optionalNumber(`,"compact_term":`, &a.CompactTerm).expect(`}`), a
	}
	a, depth := new(raftstate.Admin), 0
	for i, c := range b { // no string in a command has a brace
		depth += replicastate.Btoi(c == '{') - replicastate.Btoi(c == '}')
		if depth == 0 {
			if json.Unmarshal(b[:i+1], a) != nil {
				break
			}
			return b[i+1:], a
		}
	}
	return nil, nil
}

// lineRest is the unread rest of a line. Each method reads one item from the front, and returns the
// new rest. If the line has something else there, the method returns nil. All later reads then
// fail, too, so a chain of calls needs only one test at its end.
type lineRest []byte

func (b lineRest) readWriteSum(w *raftstate.WriteSum) lineRest {
	b = b.number(`{"records":`, &w.Records).optionalNumber(`,"versions":`, &w.Versions).
		timestamp(`,"min_commit_ts":"`, &w.MinCommitTS).
		timestamp(`,"max_commit_ts":"`, &w.MaxCommitTS)
	if b, ok := b.skip(`}`); ok {
		return b
	}
	return b.timestamp(`,"min_start_ts":"`, &w.MinStartTS).
		timestamp(`,"max_start_ts":"`, &w.MaxStartTS).
		optionalNumber(`,"unstamped":`, &w.Unstamped).
		optionalNumber(`,"delete_ranges":`, &w.DeleteRanges).
		optionalNumber(`,"ingests":`, &w.Ingests).expect(`}`)
}

// skip reads the literal s if it comes next. Otherwise it returns b and false.
func (b lineRest) skip(s string) (lineRest, bool) {
	if len(b) < len(s) || string(b[:len(s)]) != s {
		return b, false
	}
	return b[len(s):], true
}

// expect reads the literal s, which must come next.
func (b lineRest) expect(s string) lineRest {
	if b, ok := b.skip(s); ok {
		return b
	}
	return nil
}

// number reads a field with an unsigned integer.
func (b lineRest) number(label string, to *uint64) lineRest { return b.expect(label).digits(to) }

// digits reads up to 19 digits. These cannot overflow.
func (b lineRest) digits(to *uint64) lineRest {
	n, v := 0, uint64(0)
	for ; n < len(b) && b[n]-'0' <= 9; n++ {
		v = v*10 + uint64(b[n]-'0')
	}
	*to = v
	leadingZero := n > 1 && b[0] == '0'
	if n == 0 || n > 19 || leadingZero {
		return nil
	}
	return b[n:]
}

// timestamp reads a timestamp that MarshalLine leaves out if it is 0.
func (b lineRest) timestamp(label string, to *mvcc.TS) lineRest {
	if b, ok := b.skip(label); ok {
		return b.digits((*uint64)(to)).expect(`"`)
	}
	return b
}

// optionalNumber reads a number that MarshalLine leaves out if it is 0.
func (b lineRest) optionalNumber(label string, to *uint64) lineRest {
	if b, ok := b.skip(label); ok {
		return b.digits(to)
	}
	return b
}

// text reads a string that v understands.
func (b lineRest) text(v encoding.TextUnmarshaler) lineRest {
	b, s := b.readString()
	if b == nil || v.UnmarshalText(s) != nil {
		return nil
	}
	return b
}

// hex reads hex digits and a quotation mark, and appends the bytes to keys. It returns these bytes;
// nil if there are none.
func (b lineRest) hex(keys *[]byte) (lineRest, []byte) {
	n, first := bytes.IndexByte(b, '"'), len(*keys)
	if n < 0 {
		return nil, nil
	}
	var err error
	*keys, err = hex.AppendDecode(*keys, b[:n])
	if err != nil {
		return nil, nil
	}
	return b[n+1:], sliceFrom(*keys, first)
}

// readString reads a string of ASCII without escapes.
func (b lineRest) readString() (lineRest, []byte) {
	b = b.expect(`"`)
	for i, c := range b {
		if c == '"' {
			return b[i+1:], b[:i]
		} else if c < ' ' || c >= 0x7f || c == '\\' {
			break
		}
	}
	return nil, nil
}
