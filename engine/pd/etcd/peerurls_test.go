package etcd

import "testing"

const treeWithOneMember = `{"Root":{"Children":{"0":{"Children":{"members":{"Children":{"a":
	{"Children":{"raftAttributes":{"Value":"{\"peerURLs\":[\"snapshot\"]}"}}}}}}}}}}`

// encodeUpdate returns a ConfChange that gives member 10 a URL.
func encodeUpdate(url string) []byte {
	context := `{"peerURLs":["` + url + `"]}`
	return append([]byte{0x10, changeUpdatesMember, 0x18, 10, 0x22, byte(len(context))}, context...)
}

func TestPeerURLs(t *testing.T) {
	const commit = 5
	for _, c := range []struct {
		tree, update    string
		at, overwritten uint64
		want            string
	}{
		{want: "database"},
		{tree: treeWithOneMember, want: "snapshot"},
		{tree: treeWithOneMember, update: "log", at: commit, want: "log"},
		{update: "log", at: commit + 1, want: "database"},
		{update: "log", at: commit, overwritten: commit, want: "database"},
		{update: "taken", at: commit, want: "database"},
	} {
		var p peerURLs
		p.readSnapshot([]byte(c.tree))
		if c.at != 0 {
			p.readEntry(c.at, entryConfChange, encodeUpdate(c.update))
		}
		if c.overwritten != 0 {
			p.readEntry(c.overwritten, entryNormal, nil)
		}
		got := p.apply([]Member{{ID: 10, PeerURLs: []string{"database"}},
			{ID: 11, PeerURLs: []string{"taken"}}}, commit)
		if got[0].PeerURLs[0] != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// No input leaves a member without a URL.
func FuzzPeerURLs(f *testing.F) {
	f.Add([]byte(treeWithOneMember), encodeUpdate("log"))
	f.Fuzz(func(t *testing.T, tree, change []byte) {
		var p peerURLs
		p.readSnapshot(tree)
		p.readEntry(1, entryConfChange, change)
		got := p.apply([]Member{{ID: 10, PeerURLs: []string{"a"}}}, 1)
		if len(got[0].PeerURLs) == 0 {
			t.Fatal(got)
		}
	})
}
