package etcd

import (
	"encoding/json"
	"slices"
	"strconv"
)

// etcd 3.5.15 does not write new peer URLs of a member to its database. At its start, it takes them
// from the newest snapshot, and from the log after it (server/etcdserver/api/membership/cluster.go
// Recover, UpdateRaftAttributes). Both have them as JSON, {"peerURLs":["http://10.0.1.1:2380"]}:
//
//	snapshot  a tree of nodes, as JSON; the Value of /0/members/<id in hex>/raftAttributes
//	entry     raftpb.ConfChange: 2 type, 3 id of the member, 4 context

const (
	entryConfChange                                        = 1
	fieldChangeType, fieldChangeMember, fieldChangeContext = 2, 3, 4
	changeUpdatesMember                                    = 2
)

// peerURLs follows the peer URLs of the members through a start.
type peerURLs struct {
	inSnapshot map[uint64][]string
	updates    []urlUpdate // of the log, in order
}

type urlUpdate struct {
	index, member uint64
	urls          []string
}

// decodePeerURLs returns nil if the text does not decode.
func decodePeerURLs(text []byte) []string {
	var m Member
	_ = json.Unmarshal(text, &m)
	return m.PeerURLs
}

// readSnapshot takes the URLs from the tree of a snapshot.
func (p *peerURLs) readSnapshot(tree []byte) {
	type node struct {
		Value    string
		Children map[string]node
	}
	var store struct{ Root node }
	_ = json.Unmarshal(tree, &store) // without a tree, the URLs of the database count
	p.inSnapshot = map[uint64][]string{}
	for name, member := range store.Root.Children["0"].Children["members"].Children {
		if id, err := strconv.ParseUint(name, 16, 64); err == nil {
			p.inSnapshot[id] = decodePeerURLs([]byte(member.Children["raftAttributes"].Value))
		}
	}
}

// readEntry takes the next entry of the log. It replaces those from its index on.
func (p *peerURLs) readEntry(index, kind uint64, data []byte) {
	p.updates = slices.DeleteFunc(p.updates, func(u urlUpdate) bool { return u.index >= index })
	if kind != entryConfChange {
		return
	}
	n, context, err := decodeFields(data, fieldChangeContext)
	if err == nil && n[fieldChangeType] == changeUpdatesMember {
		p.updates = append(p.updates,
			urlUpdate{index, n[fieldChangeMember], decodePeerURLs(context)})
	}
}

// apply returns the members of a database with the URLs that they have at a committed index. Like
// etcd, it ignores an update to the URL of another member.
func (p *peerURLs) apply(members []Member, commit uint64) []Member {
	members = slices.Clone(members)
	set := func(id uint64, urls []string) {
		i := slices.IndexFunc(members, func(m Member) bool { return m.ID == id })
		if i >= 0 && len(urls) > 0 {
			members[i].PeerURLs = urls
		}
	}
	for id, urls := range p.inSnapshot {
		set(id, urls)
	}
	for _, u := range p.updates {
		isNew := func(url string) bool { return slices.Contains(u.urls, url) }
		isTaken := slices.ContainsFunc(members, func(m Member) bool {
			return m.ID != u.member && slices.ContainsFunc(m.PeerURLs, isNew)
		})
		if u.index <= commit && !isTaken {
			set(u.member, u.urls)
		}
	}
	return members
}
