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

func (d Dir) askOwnPD(ctx context.Context, _ rpc.Empty) (*pd.Evidence, error) {
	var config runningConfig
	text, err := fsys.ReadFile(d.FS, d.FS.PathJoin(d.Path, engine.LastConfig), engine.MaxConfig)
	// With another data directory, the file is that of a copy's original, or TiKV runs in a
	// container, whose addresses mean something else here.
	if err != nil || toml.Unmarshal(text, &config) != nil ||
		!fsys.SameDir(d.FS, config.Storage.DataDir, d.Path) {
		return nil, nil
	}
	var failures []error
	for _, address := range config.PD.Endpoints {
		answer, err := d.askMemberAt(ctx, address, config)
		if err == nil {
			return answer, nil
		}
		failures = append(failures, err)
	}
	return nil, errors.Join(failures...)
}

func (d Dir) askMemberAt(ctx context.Context, address string,
	config runningConfig) (*pd.Evidence, error) {
	// TiKV ignores the scheme of an address, and uses TLS if it has certificates.
	address = strings.TrimPrefix(strings.TrimPrefix(address, "http://"), "https://")
	tls := config.Security
	if tls.CACert != "" {
		address = "https://" + address
	}
	client, err := pdclient.New(d.FS,
		pdclient.Options{URL: address, CACert: tls.CACert, Cert: tls.Cert, Key: tls.Key})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, deploy.PDPatience)
	defer cancel()
	return client.Evidence(ctx)
}
