package kube

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// A Backup object owns the log backup of its name. Since 1.6.4, tidb-operator resumes a task that
// is paused in PD while its object asks for log-start (pkg/backup/backup/backup_tracker.go), even
// if the cluster is paused. So a pause must be in the object, too.

// The patches of a Backup object. It may not have both logSubcommand and logStop. The CRDs before
// 1.5.5, and of 1.6.0, drop logSubcommand, but these operators resume no task either.
const (
	logPause = `{"spec":{"logSubcommand":"log-pause","logStop":null}}`
	logStart = `{"spec":{"logSubcommand":"log-start"}}`
	logStop  = `{"spec":{"logSubcommand":"log-stop"}}`
	// oldLogStop works with each CRD.
	oldLogStop = `{"spec":{"logSubcommand":null,"logStop":true}}`
)

type backup struct {
	object
	Spec struct {
		BackupMode, LogSubcommand string
		LogStop                   bool
		BR                        struct{ Cluster, ClusterNamespace string }
	}
	// CommitTs is set once the operator has started the task.
	Status struct{ CommitTs string }
}

func (c *cluster) backupResource() string {
	if c.resource == clustersV2 {
		return "backups.br.pingcap.com"
	}
	return "backups.pingcap.com"
}

// listLogBackups returns the objects that own a log backup of this cluster, and do not stop it.
// They can be in any namespace. seesAll is false if the user may list only that of the cluster.
func (c *cluster) listLogBackups(ctx context.Context) (_ []backup, seesAll bool, _ error) {
	all, err := get[backup](ctx, c.kubectl, c.backupResource(), "--all-namespaces")
	if seesAll = !isForbidden(err); !seesAll {
		all, err = get[backup](ctx, c.kubectl, c.backupResource())
	}
	if says(err, "doesn't have a resource type") {
		return nil, true, nil
	}
	return slices.DeleteFunc(all, func(b backup) bool {
		s := b.Spec
		isOurs := s.BR.Cluster == c.name &&
			cmp.Or(s.BR.ClusterNamespace, b.Namespace) == c.namespace
		return !isOurs || s.BackupMode != "log" || s.LogStop || s.LogSubcommand == "log-stop"
	}), seesAll, err
}

// patchOf returns the kubectl of an object's namespace, and the call that changes the object.
func (c *cluster) patchOf(b backup, patch string) (kubectl, []string) {
	return kubectl{c.context, b.Namespace},
		[]string{"patch", c.backupResource(), b.Name, "--type=merge", "-p", patch}
}

// PauseLogBackups implements deploy.BackupOwner.
func (c *cluster) PauseLogBackups(ctx context.Context, tasks []string) error {
	objects, seesAll, err := c.listLogBackups(ctx)
	if err != nil {
		return err
	}
	for _, b := range objects {
		if !slices.Contains(tasks, b.Name) || b.Spec.LogSubcommand == "log-pause" {
			continue
		}
		c.console.Say("setting log-pause in the Backup object %s/%s", b.Namespace, b.Name)
		k, args := c.patchOf(b, logPause)
		if err := k.run(ctx, args...); err != nil {
			return err
		}
	}
	for _, task := range tasks {
		if !seesAll && byName(objects)[task] == nil {
			k, args := c.patchOf(backup{object: object{metadata: metadata{Name: task,
				Namespace: "NAMESPACE"}}}, logPause)
			c.console.Warn("you may not list the Backup objects of other namespaces. If one of them "+
				"is named %s, tidb-operator resumes that log backup, unless someone types:\n    %s",
				task, k.spell(args...))
		}
	}
	return nil
}

// spellBackupObjects returns the commands for the objects that own a started log backup.
func (c *cluster) spellBackupObjects() map[string]restart.BackupObject {
	// The call has its own timeout. PauseLogBackups reports its error.
	objects, _, _ := c.listLogBackups(context.Background())
	all := map[string]restart.BackupObject{}
	for _, b := range objects {
		spell := func(patch string) string {
			k, args := c.patchOf(b, patch)
			return k.spell(args...)
		}
		o := restart.BackupObject{Pause: spell(logPause), Start: spell(logStart)}
		switch {
		case b.Status.CommitTs == "": // the operator stops only a task that it has started
		case b.Spec.LogSubcommand == "":
			o.Stop = spell(oldLogStop)
		default:
			o.Stop = spell(logStop)
		}
		all[b.Name] = o
	}
	return all
}
