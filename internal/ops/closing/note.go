package closing

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Note is a file in the user's cache with the closing steps of one deployment. It outlives discard
// and the scale-in. It says only what to look for: PD and the topology tell whether a step is open.
type Note struct {
	ClusterID uint64 `json:"cluster_id"`
	Subject
	// These lead to PD without a deployment.
	URL    string `json:"pd_url"`
	CACert string `json:"cacert,omitempty"`
	Cert   string `json:"cert,omitempty"`
	Key    string `json:"key,omitempty"`
	// Counts has the number of nodes of each role before the loss.
	Counts map[deploy.Role]int `json:"counts,omitempty"`
	Steps  []restart.Step      `json:"steps"`
	// File is the path of a note that was read.
	File string `json:"-"`
}

// Subject is what a command knows of its cluster while TiKV runs.
type Subject struct {
	Deployment string   `json:"deployment,omitempty"`
	RepairID   string   `json:"repair_id,omitempty"`
	Dirs       []string `json:"dirs,omitempty"`
}

func (s Subject) isOtherDeployment(other Subject) bool {
	return s.Deployment != "" && other.Deployment != "" && s.Deployment != other.Deployment
}

// is compares no ids: a restored copy has those of its original, for the cluster and its repairs.
func (s Subject) is(other Subject) bool {
	if s.Deployment != "" && other.Deployment != "" {
		return s.Deployment == other.Deployment
	}
	isShared := func(dir string) bool { return slices.Contains(other.Dirs, dir) }
	return slices.ContainsFunc(s.Dirs, isShared)
}

// Notes is the directory with the notes. Dir is "" if there is none. Deployment is that of the
// present command, as in Subject.
type Notes struct {
	FS              fsys.FS
	Dir, Deployment string
	// Undiscarded are the ids of the repairs that are in place, and still have undo files. Save and
	// FindOpen need them.
	Undiscarded []string
}

const maxNoteSize = 64 << 20

// newPath returns the file for the first note of a deployment.
func (ns Notes) newPath(n Note) string {
	owner := sha256.Sum256(fmt.Append(nil, n.Deployment, n.URL, n.Dirs))
	return path.Join(ns.Dir, fmt.Sprintf("closing-%d-%x.json", n.ClusterID, owner[:6]))
}

// list returns the notes that can be read.
func (ns Notes) list() (all []Note) {
	if ns.Dir == "" {
		return nil
	}
	names, _ := ns.FS.List(ns.Dir)
	for _, name := range slices.Sorted(slices.Values(names)) {
		if isNote, _ := path.Match(notePattern, name); !isNote {
			continue
		}
		n := Note{File: path.Join(ns.Dir, name)}
		if b, err := fsys.ReadText(ns.FS, n.File, maxNoteSize); err == nil &&
			json.Unmarshal(b, &n) == nil {
			n.upgrade()
			all = append(all, n)
		}
	}
	return all
}

// Find returns the notes with steps that may be about a subject. Only PD can confirm their cluster.
// If no note has its deployment or its directories, these may have other names now. The id of the
// repair then decides.
func (ns Notes) Find(s Subject) []Note {
	var own, ofRepair []Note
	for _, n := range ns.list() {
		if n.is(s) {
			own = append(own, n)
		} else if s.RepairID != "" && s.RepairID == n.RepairID && !n.isOtherDeployment(s) {
			ofRepair = append(ofRepair, n)
		}
	}
	if own == nil && len(ofRepair) == 1 {
		own = ofRepair
	}
	return slices.DeleteFunc(own, func(n Note) bool { return len(n.Steps) == 0 })
}

// Save notes the steps of n, and keeps those of an earlier repair. nodes are all nodes of the
// deployment.
func (ns Notes) Save(n Note, nodes deploy.Nodes) error {
	n.Steps = slices.DeleteFunc(slices.Clone(n.Steps), needsNoNote)
	hasTasks := slices.ContainsFunc(n.Steps, func(s restart.Step) bool { return len(s.Tasks) > 0 })
	n.Counts = countRoles(nodes)
	n.File = ns.newPath(n)
	for _, old := range ns.list() {
		hasSamePD := old.URL == n.URL && !old.isOtherDeployment(n.Subject)
		if old.ClusterID != n.ClusterID || !old.is(n.Subject) && !hasSamePD {
			continue
		}
		n.File = old.File
		for _, s := range ns.dropDiscarded(old) {
			isOutdated := len(s.Tasks) > 0 && hasTasks
			if !isOutdated && !slices.ContainsFunc(n.Steps, func(newer restart.Step) bool {
				return len(s.Tasks) == 0 && slices.Equal(newer.Commands, s.Commands) &&
					(!IsUnseen(s) || newer.What == s.What)
			}) {
				n.Steps = append(n.Steps, s)
			}
		}
		for role, count := range old.Counts {
			n.Counts[role] = max(n.Counts[role], count)
		}
		break
	}
	if ns.Dir == "" {
		return nil
	}
	n.Dirs = slices.Compact(slices.Sorted(slices.Values(n.Dirs)))
	for _, file := range []*string{&n.CACert, &n.Cert, &n.Key} {
		*file, _ = fsys.Abs(*file) // "" stays ""
	}
	return ns.write(n)
}

// KeepsAll tells whether status will list all steps that Save notes for a repair.
func (ns Notes) KeepsAll(repairID string) bool {
	return ns.Dir != "" && slices.Contains(ns.Undiscarded, repairID)
}

// write replaces a note. One without steps stays, so that Find takes no note of a copy for it.
func (ns Notes) write(n Note) error {
	if len(n.Steps) == 0 {
		n.Counts = nil
	}
	return ns.writeJSON(n.File, n)
}

func (ns Notes) writeJSON(file string, content any) error {
	b, err := json.Marshal(content)
	if err != nil {
		return err
	}
	if err := ns.FS.MkdirAll(ns.Dir, 0o700); err != nil {
		return err
	}
	return fsys.ReplacePrivate(ns.FS, file, ".tmp", b)
}

func countRoles(nodes deploy.Nodes) map[deploy.Role]int {
	counts := map[deploy.Role]int{}
	for _, n := range nodes {
		if !n.Offline {
			counts[n.Role]++
		}
	}
	return counts
}

// DescribeRelaxed says which replicas a PD has not got back since a loss; "" if it has all. Without
// a note, it finds only the worst case: one replica, although the cluster has had more stores.
func (ns Notes) DescribeRelaxed(pd *pdstate.ClusterState) string {
	var effects []string
	for _, n := range ns.list() {
		if n.ClusterID != pd.ClusterID || n.isOtherDeployment(Subject{Deployment: ns.Deployment}) ||
			effects != nil {
			continue
		}
		for _, s := range n.Steps {
			for _, r := range s.OpenIn(pd).Relaxed {
				effects = append(effects, r.Effect)
			}
		}
	}
	if len(effects) > 1 {
		return fmt.Sprintf("%s; status lists %d more", effects[0], len(effects)-1)
	} else if len(effects) == 1 {
		return effects[0]
	}
	replicas := 0
	for _, r := range pd.Rules {
		if r.StartKey+r.EndKey == "" {
			replicas += r.Count
		}
	}
	hadStores := len(pd.Stores)-len(pdstate.TiFlashIDs(pd.Stores)) > 1
	if hadStores && (replicas == 1 || len(pd.Rules) == 0 && pd.MaxReplicas == 1) {
		return "a region by default has only 1 replica"
	}
	return ""
}
