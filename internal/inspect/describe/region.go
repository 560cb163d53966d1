package describe

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/pending"
)

// RegionInfo has all records of a store about one region. The first four fields have exactly the
// form of "tikv-ctl raft region"; the others are added.
type RegionInfo struct {
	RegionID uint64                      `json:"region_id"`
	Local    *raftstate.RegionLocalState `json:"region_local_state"`
	Raft     *raftstate.RaftLocalState   `json:"raft_local_state"`
	Apply    *raftstate.RaftApplyState   `json:"raft_apply_state"`

	// Start and End are the decoded boundaries; nil: the end of the key space, or a key that does
	// not decode.
	Start   *mvcc.KeyInfo      `json:"start_key_decoded,omitempty"`
	End     *mvcc.KeyInfo      `json:"end_key_decoded,omitempty"`
	OwnPeer *raftstate.Peer    `json:"own_peer,omitempty"`
	Derived *raftstate.Derived `json:"derived,omitempty"` // of a live region
	// SnapshotRaft is the raft state of the snapshot that a region in state Applying takes in.
	SnapshotRaft *raftstate.RaftLocalState `json:"snapshot_raft_state,omitempty"`
	Flags        []string                  `json:"flags"`
	Verdict      StartVerdict              `json:"verdict"`

	// Regions leaves these unset. Bytes is the approximate size of a live region in the files.
	Bytes    *uint64         `json:"approximate_bytes,omitempty"`
	Versions *RegionVersions `json:"mvcc,omitempty"`
	// Quorum is set by SetQuorums, for a live replica.
	Quorum *Quorum `json:"quorum,omitempty"`
}

// RegionVersions counts the write records of a region. An index entry counts as a row.
type RegionVersions struct {
	Rows        int64 `json:"rows"`
	DeletedRows int64 `json:"deleted_rows"`
	Versions    int64 `json:"versions"`
	// Most are the keys with the most versions, in descending order. They have at least two.
	Most []KeyVersions `json:"most_versions"`
}

// KeyVersions counts the write records of a key.
type KeyVersions struct {
	Key        string        `json:"key"` // user key, upper-case hex
	KeyDecoded *mvcc.KeyInfo `json:"key_decoded"`
	Versions   int64         `json:"versions"`
}

// The values of StartVerdict.Starts.
const (
	StartsYes       = "yes"
	StartsNo        = "no"
	StartsTombstone = "tombstone" // nothing to start
	StartsUnknown   = "unknown"   // the raft store cannot be read
)

// StartVerdict says whether TiKV accepts a region when it starts. If TiKV does not accept one
// region, the entire store does not start.
type StartVerdict struct {
	Starts     string                `json:"starts"` // yes, no, tombstone, unknown
	Text       string                `json:"text"`
	Violations []raftstate.Violation `json:"violations,omitempty"`
}

// RegionInfos is encoded like the output of tikv-ctl: a JSON object with the region ids as keys, in
// the order of ids.
type RegionInfos []*RegionInfo

// MarshalJSON returns {"2": {...}, "10": {...}}.
func (rs RegionInfos) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	b.WriteByte('{')
	for i, r := range rs {
		if i > 0 {
			b.WriteByte(',')
		}
		one, err := json.Marshal(r)
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(&b, "%q:", fmt.Sprint(r.RegionID))
		b.Write(one)
	}
	b.WriteByte('}')
	return b.Bytes(), nil
}

// RegionQuery selects regions. Without ids and keys it selects all.
type RegionQuery struct {
	IDs []uint64
	Key []byte // raw user key: the live region that holds it
	// DBKey selects the live region that holds a database key: 'z', then the form of region
	// boundaries
	DBKey         []byte
	SkipTombstone bool
	PeerOn        []uint64 // only live regions with a peer on one of these stores; nil: any
}

// Regions describes the selected regions, by id. It skips ids that the store does not know.
func Regions(s *scan.Store, q RegionQuery) (RegionInfos, error) {
	ids := slices.Clone(q.IDs)
	if q.Key != nil {
		id, err := s.RegionOfUser(q.Key)
		if err != nil {
			return nil, err
		}
		if id != 0 {
			ids = append(ids, id)
		}
	}
	if q.DBKey != nil {
		if id := s.RegionOf(q.DBKey); id != 0 {
			ids = append(ids, id)
		}
	}
	all := len(q.IDs) == 0 && q.Key == nil && q.DBKey == nil
	out := RegionInfos{}
	for _, r := range s.Regions {
		selected := all || slices.Contains(ids, r.ID)
		skipped := q.SkipTombstone && r.State.State == raftstate.Tombstone
		if !selected || skipped {
			continue
		}
		onStore := func(p raftstate.Peer) bool { return slices.Contains(q.PeerOn, p.StoreID) }
		hasWantedPeer := r.Live() && slices.ContainsFunc(r.State.Region.Peers, onStore)
		if len(q.PeerOn) > 0 && !hasWantedPeer {
			continue
		}
		info, err := describeRegion(s, r)
		if err != nil {
			return nil, err
		}
		out = append(out, info)
	}
	return out, nil
}

// describeRegion gathers the records of one region, and decides whether TiKV would start it.
func describeRegion(s *scan.Store, r scan.Region) (*RegionInfo, error) {
	local := r.State
	if local.Region.Peers == nil {
		local.Region.Peers = []raftstate.Peer{}
	}
	in := &RegionInfo{RegionID: r.ID, Local: &local, Apply: r.Apply, Flags: []string{}}
	in.Start, in.End = decodeBoundary(s, r.State.Region.StartKey),
		decodeBoundary(s, r.State.Region.EndKey)
	if p, ok := r.State.Region.PeerOn(s.Ident.StoreID); ok {
		in.OwnPeer = &p
	}
	var err error
	if s.Raft != nil {
		if in.Raft, err = s.RaftStateOf(r.ID); err != nil {
			return nil, err
		}
	}
	switch {
	case r.State.State == raftstate.Tombstone:
		in.Verdict = StartVerdict{Starts: StartsTombstone,
			Text: "nothing to start: the region is a tombstone on this store"}
	case s.Raft == nil:
		in.Verdict = StartVerdict{Starts: StartsUnknown,
			Text: "TiKV will start this region: unknown, because the raft store was not read"}
	default:
		vs, err := s.StartCheck(r, in.Raft)
		if err != nil && !errors.Is(err, errs.ErrCorrupt) {
			return nil, err
		}
		in.Verdict = verdictOf(vs, err)
		if r.State.State == raftstate.Applying {
			in.SnapshotRaft, err = s.SnapshotState(r.ID)
			if err != nil && !errors.Is(err, errs.ErrCorrupt) {
				return nil, err
			}
			reason, err := pending.Incomplete(s, r)
			if err != nil {
				return nil, err
			}
			if reason != "" && in.Verdict.Starts == StartsYes {
				in.Verdict.Text += "; it panics later (the snapshot that the region applies is " +
					"not complete: " + reason + ")"
			}
		}
		in.Derived = new(raftstate.Derive(in.Raft, r.Apply))
	}
	in.setFlags()
	return in, nil
}

// verdictOf sums up the violations. unreadable is the error of a log entry, or nil.
//
// A violation that stops only old releases leaves the verdict "yes", with a remark. For example,
// TiKV 8.2 and later can apply entries before they are persisted, and releases up to 8.0 refuse
// that.
func verdictOf(vs []raftstate.Violation, unreadable error) StartVerdict {
	v := StartVerdict{Starts: StartsYes, Violations: vs}
	var no, old, later []string
	for _, x := range vs {
		switch x.Consequence {
		case raftstate.StopsStart:
			no = append(no, x.Message)
		case raftstate.StopsOldLines:
			old = append(old, fmt.Sprintf("TiKV %s would not (rule %d: %s)", x.Lines, x.Rule,
				x.Message))
		default:
			later = append(later, "it panics later ("+x.Message+")")
		}
	}
	const prefix = "TiKV will start this region: "
	if len(no) > 0 {
		v.Starts, v.Text = StartsNo, prefix+"no, because "+strings.Join(no, "; and ")
	} else {
		v.Text = prefix + strings.Join(slices.Concat([]string{"yes"}, old, later), "; ")
	}
	if unreadable != nil {
		v.Text += "; a log entry cannot be read: " + unreadable.Error()
	}
	return v
}

// decodeBoundary decodes a region boundary: a user key in memcomparable form, or a raw key of API
// V1.
func decodeBoundary(s *scan.Store, k raftstate.Key) *mvcc.KeyInfo {
	if len(k) == 0 {
		return nil
	}
	user, rest, err := mvcc.DecodeBytes(k)
	switch {
	case err != nil && !s.HasRawV2():
		user = k
	case err != nil || len(rest) > 0:
		return nil
	}
	return new(mvcc.DescribeKey(user, s.HasRawV2()))
}

// setFlags sets the names of the region's unusual properties.
func (in *RegionInfo) setFlags() {
	r := in.Local.Region
	add := func(name string, applies bool) {
		if applies {
			in.Flags = append(in.Flags, name)
		}
	}
	add(strings.ToLower(in.Local.State.String()), in.Local.State != raftstate.Normal)
	if in.Local.State == raftstate.Tombstone {
		return
	}
	add("uninitialized", !r.Initialized())
	add("no-peer-here", in.OwnPeer == nil && r.Initialized())
	add("joint", r.IsJoint())
	add("learner-only", r.Initialized() && !slices.ContainsFunc(r.Peers,
		func(p raftstate.Peer) bool { return p.Role != raftstate.Learner }))
	add("learner", in.OwnPeer != nil && in.OwnPeer.Role == raftstate.Learner)
	add("witness", in.OwnPeer != nil && in.OwnPeer.IsWitness)
	add("flashback", r.IsInFlashback)
	add("single-peer", len(r.Peers) == 1)
	if d := in.Derived; d != nil {
		add("unpersisted", d.Unpersisted > 0)
		add("unapplied", d.Unapplied > 0)
		add("uncommitted", d.Uncommitted > 0)
	}
}

// BoundText returns a region boundary in the shortest readable form. isEnd says whether an empty
// key means the end or the start of the key space.
func BoundText(k raftstate.Key, decoded *mvcc.KeyInfo, isEnd bool) string {
	switch {
	case len(k) == 0 && isEnd:
		return "+inf"
	case len(k) == 0:
		return "-inf"
	case decoded == nil:
		return "hex " + k.String()
	}
	return decoded.String()
}

// PeersText lists the peers as id@store. It marks the store's own peer with a star, and adds the
// role if the peer is not a voter.
func (in *RegionInfo) PeersText() string {
	var out []string
	for _, p := range in.Local.Region.Peers {
		t := fmt.Sprintf("%d@%d", p.ID, p.StoreID)
		if in.OwnPeer != nil && p == *in.OwnPeer {
			t += "*"
		}
		if p.Role != raftstate.Voter {
			t += "(" + p.Role.String() + ")"
		}
		if p.IsWitness {
			t += "(witness)"
		}
		out = append(out, t)
	}
	return strings.Join(out, " ")
}
