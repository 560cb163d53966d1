package pdclient

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fakepd"
)

// playMember answers as a member of PD 8.5.6 does. A follower has never heard of the stores.
func playMember(name string) http.HandlerFunc {
	const version, mode = `"8.5.7"`, `{"replication-mode":"dr-auto-sync",` +
		`"dr-auto-sync":{"label-key":"zone","primary":"east","dr":"west"}}`
	config := `{"cluster-version":"0.0.0","replication-mode":{"replication-mode":"majority"}}`
	if name == "pd-2" {
		config = fmt.Sprintf(`{"cluster-version":%s,"replication-mode":%s}`, version, mode)
	}
	answers := map[string]string{"config": config, "config/cluster-version": version,
		"config/replication-mode": mode, "/v3/kv/range": "{}",
		"members": `{"members":[{"name":"pd-1"},{"name":"pd-2"},{"name":"pd-3"}],` +
			`"leader":{"name":"pd-2"}}`}
	return func(w http.ResponseWriter, r *http.Request) {
		answer := answers[strings.TrimPrefix(r.URL.Path, "/pd/api/v1/")]
		const clusterIDKey = "L3BkL2NsdXN0ZXJfaWQ=" // /pd/cluster_id
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), clusterIDKey) {
			answer = `{"kvs":[{"key":"` + clusterIDKey + `","value":"AAAAAAAAAAc="}]}`
		}
		_, _ = io.WriteString(w, answer)
	}
}

func TestEachMemberGivesTheStateOfTheLeader(t *testing.T) {
	for _, name := range []string{"pd-1", "pd-2", "pd-3"} {
		member := fakepd.Serve(playMember(name))
		defer member.Close()
		c, err := New(fsys.NewOS(), Options{URL: member.URL})
		if err != nil {
			t.Fatal(err)
		}
		state, err := c.State(t.Context())
		if err != nil || state.ClusterVersion != "8.5.7" || state.Sites == nil {
			t.Errorf("%s: %+v, %v", name, state, err)
		}
	}
}
