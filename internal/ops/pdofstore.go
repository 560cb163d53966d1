package ops

import (
	"context"
	"errors"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// Without a deployment, a running store leads to its PD. TiKV writes last_tikv.toml at each start,
// so the file has the addresses and the certificates with which that process reaches PD. The file
// of a stopped store proves nothing: a copy still names the PD of its original.

// AskPDOfStore asks the PD of a store on which TiKV runs, from the host of that store. The answer
// is nil if the store tells no address that is valid there.
var AskPDOfStore = rpc.New("deploy/pd-of-store", Dir.askOwnPD)

// runningConfig is the part of last_tikv.toml that leads to PD.
type runningConfig struct {
	Storage struct {
		DataDir string `toml:"data-dir"`
	}
	PD       struct{ Endpoints []string }
	Security struct {
		CACert string `toml:"ca-path"`
		Cert   string `toml:"cert-path"`
		Key    string `toml:"key-path"`
	}
}

// listOwnMembers returns the ways to the members of the store's PD.
func (d Dir) listOwnMembers() (ways []pdclient.Options) {
	var config runningConfig
	text, err := fsys.ReadFile(d.FS, d.FS.PathJoin(d.Path, engine.LastConfig), engine.MaxConfig)
	// With another data directory, the file is that of a copy's original, or TiKV runs in a
	// container, whose addresses mean something else here.
	if err != nil || toml.Unmarshal(text, &config) != nil ||
		!fsys.SameDir(d.FS, config.Storage.DataDir, d.Path) {
		return nil
	}
	for _, address := range config.PD.Endpoints {
		// TiKV ignores the scheme of an address, and uses TLS if it has certificates.
		address = strings.TrimPrefix(strings.TrimPrefix(address, "http://"), "https://")
		tls := config.Security
		if tls.CACert != "" {
			address = "https://" + address
		}
		ways = append(ways,
			pdclient.Options{URL: address, CACert: tls.CACert, Cert: tls.Cert, Key: tls.Key})
	}
	return ways
}

// askOwnPD returns the first answer of a member.
func (d Dir) askOwnPD(ctx context.Context, _ rpc.Empty) (answer *pd.Evidence, failures error) {
	for _, way := range d.listOwnMembers() {
		client, err := pdclient.New(d.FS, way)
		if err == nil {
			ctx, cancel := context.WithTimeout(ctx, deploy.PDPatience)
			answer, err = client.Evidence(ctx)
			cancel()
		}
		if err == nil {
			return answer, nil
		}
		failures = errors.Join(failures, err)
	}
	return answer, failures
}
