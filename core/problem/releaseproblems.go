package problem

import "github.com/tikv-repair/tikv-repair/core/humanize"

// These problems keep a release of TiKV from starting on a store. texts.txt has their messages.

// UnknownFormat: a release of TiKV does not know something that is in the store.
type UnknownFormat struct {
	Store   uint64 `json:"store_id,omitempty"`
	Release string `json:"release"`
	Format  string `json:"format"`
	Path    string `json:"place"` // the first one
	Count   int    `json:"places"`
	Since   string `json:"since"` // the first releases that know it
	Effect  string `json:"effect"`
	Change  string `json:"change"`
}

func (*UnknownFormat) Name() string       { return "unknown-format" }
func (*UnknownFormat) Severity() Severity { return Error }
func (p *UnknownFormat) Where() string {
	return humanize.AndMore(p.Path, p.Count-1)
}

// RefusedSetting: a release of TiKV does not start on the store with a setting.
type RefusedSetting struct {
	Store   uint64   `json:"store_id,omitempty"`
	Release string   `json:"release"`
	Path    string   `json:"path,omitempty"` // of the configuration file
	Setting string   `json:"setting"`
	Value   string   `json:"value"`
	Reason  string   `json:"reason"`
	Change  NextStep `json:"change"`
	// Default: the configuration file is not known, and Value is the default of the release.
	Default bool `json:"default,omitempty"`
	// MayStart: the release starts, but changes the store, or starts in another place only.
	MayStart bool `json:"may_start,omitempty"`
}

func (*RefusedSetting) Name() string { return "refused-setting" }
func (p *RefusedSetting) Severity() Severity {
	if p.Default || p.MayStart {
		return Warning
	}
	return Error
}
func (p *RefusedSetting) Where() string { return p.Path }

// IsOfMovedStore tells whether the problem is only that last_tikv.toml names another directory.
func (p *RefusedSetting) IsOfMovedStore() bool {
	return p.MayStart && p.Setting == "storage.data-dir"
}

// ClusterVersion: PD does not accept stores of a release that is older than the cluster.
type ClusterVersion struct {
	Release string `json:"release"`
	Cluster string `json:"cluster_version"`
	PD      string `json:"pd,omitempty"`
	// Nodes have Release in their deployment; none: the operator has named it.
	Nodes []string `json:"nodes,omitempty"`
}

func (*ClusterVersion) Name() string       { return "cluster-version" }
func (*ClusterVersion) Severity() Severity { return Error }
func (p *ClusterVersion) Where() string    { return p.PD }

// MovedKeys: an encrypted store is in another directory than its dictionary says. TiKV finds the
// key of a file by its absolute path.
type MovedKeys struct {
	Store uint64 `json:"store_id,omitempty"`
	Dir   string `json:"dir"`
	From  string `json:"from"`
	// Start: the operator wants to start TiKV here.
	Start bool `json:"start,omitempty"`
}

func (*MovedKeys) Name() string { return "moved-keys" }
func (p *MovedKeys) Severity() Severity {
	if p.Start {
		return Error
	}
	return Warning
}
func (p *MovedKeys) Where() string { return p.Dir }
