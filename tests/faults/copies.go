package faults

import (
	"bytes"
	"path"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// deployCopy gives a copy of all disks new addresses, when the cluster is ready to start. check
// must then warn of the original, and lead to resume. The cluster itself must get no warning.
func (p *person) deployCopy(checked screen) {
	const warning = "is a COPY"
	if checked.says(warning) {
		p.find(noEnd, "check takes a cluster in its own place for a copy")
	}
	if !p.withTiup || !p.withPD || !checked.says("tikv-repair resume") &&
		!checked.says("tart the cluster") {
		return
	}
	original := p.mem
	defer func() { p.mem = original }()
	p.mem = clone(p.t, original)
	meta := path.Join(tiupHome, "storage/cluster/clusters", clusterName, "meta.yaml")
	tiup := store{p.t, p.mem, path.Dir(meta)}
	const setting = `advertise_addr: "`
	tiup.write(meta, bytes.ReplaceAll(tiup.read(meta), []byte(setting), []byte(setting+"copy-")))
	p.tell("a copy gets new addresses")
	if s := p.check(); !s.says(warning) || s.says("tart the cluster") {
		p.find(noEnd, "check lets a copy start without an isolation: %.300s", s.next())
	}
}

// setLastAddress lets last_tikv.toml say that the store has run at an address. Without PD, no other
// file tells a cluster from its copy.
func (s store) setLastAddress(address string) {
	config, err := engine.LoadConfig(fixtures.Disk(s.mem), s.dir)
	must(s.t, err)
	if config != nil && config.Address != "" {
		name := path.Join(s.dir, engine.LastConfig)
		s.write(name, bytes.ReplaceAll(s.read(name), []byte(config.Address), []byte(address)))
	}
}
