package kube

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

const oneClaim = "[{metadata: {name: tikv-basic-tikv-0}, spec: {volumeName: pv-0}}]"

// Only a failure of the volume with the data may make a store count as gone.
func TestCausesOfContainerCreating(t *testing.T) {
	c := mustOpen(t, map[string]string{tidbClusters: "[{spec: {tikv: {replicas: 1}}}]",
		"persistentvolumeclaims": oneClaim})
	const waits, gone, refused = "waits", "gone", "refused"
	for e, want := range map[event]string{
		{}:                                  waits,
		{Type: "Normal", Reason: "Pulling"}: waits,
		{Type: "Warning", Message: `Multi-Attach error for volume "pv-0"`}:              waits,
		{Type: "Warning", Message: `MountVolume.MountDevice failed for volume "pv-0"`}:  gone,
		{Type: "Warning", Message: `AttachVolume.Attach failed for volume "pv-0"`}:      gone,
		{Type: "Warning", Message: `MountVolume.MountDevice failed for volume "pv-01"`}: refused,
		{Type: "Warning", Message: `MountVolume.SetUp failed for volume "tls"`}:         refused,
		{Type: "Warning", Message: "Failed to create pod sandbox"}:                      refused,
	} {
		said, err := c.judgeMount(c.servers[0], new(pod), []event{e})
		got := waits
		if errors.Is(err, deploy.ErrNoMount) {
			got, said = gone, err.Error()
		} else if transport.Refused(err) {
			got, said = refused, err.Error()
		}
		if got != want || !strings.Contains(said, e.Message) {
			t.Errorf("%+v: %s, want %s: %s", e, got, want, said)
		}
	}
}

func TestWhatTheDeletionOfAClaimDoes(t *testing.T) {
	for _, c := range []struct{ ofCluster, ofVolume, want string }{
		{"null", "Retain", "the data stay"},
		{"Retain", "Delete", "DESTROYS their data, because pv-0 has"},
		{"Delete", "Retain", `-p '{"spec":{"pvReclaimPolicy":"Retain"}}'`},
		{"Delete", "Delete", "DESTROYS their data, because spec.pvReclaimPolicy"},
	} {
		cluster := mustOpen(t, map[string]string{"persistentvolumeclaims": oneClaim,
			tidbClusters: "[{spec: {tikv: {replicas: 1}, pvReclaimPolicy: " + c.ofCluster + "}}]",
			"persistentvolumes": "[{metadata: {name: pv-0}, spec: {persistentVolumeReclaimPolicy: " +
				c.ofVolume + "}}]"})
		wantAll(t, cluster.describeDeletion([]string{"tikv-basic-tikv-0"}), c.want)
	}
}

func TestOnlyOwnClaimsOfTiFlashAreDeleted(t *testing.T) {
	c := mustOpen(t, map[string]string{
		tidbClusters: "[{spec: {tikv: {replicas: 1}, tiflash: {replicas: 1}}}]",
		"persistentvolumeclaims": `
- metadata: {name: data0-basic-tiflash-0}
- metadata: {name: data1-basic-tiflash-0}
- metadata: {name: data0-other-basic-tiflash-0}`})
	wantAll(t, fmt.Sprint(c.EmptyTiFlash(c.allNodes().Of(deploy.TiFlash))),
		"delete pvc --wait=false data0-basic-tiflash-0 data1-basic-tiflash-0]")
}

func TestPrintedDeletionsDoNotWait(t *testing.T) {
	c := mustOpen(t, map[string]string{tidbClusters: suspended,
		"persistentvolumeclaims": "[{metadata: {name: pd-basic-pd-0}}]", "pods": `
- {metadata: {name: basic-tikv-0}, spec: {nodeName: a}}
- metadata: {name: basic-tikv-2}
  status: {conditions: [{type: PodScheduled, message: anti-affinity}]}`})
	members := c.allNodes().Of(deploy.PD)
	for i, commands := range [][]string{
		c.Halt(members),
		c.Replace(members).Commands,
		c.Rejoin(members[0], members[0], false).Commands,
		c.ProvidePD(members[0], false)[0].Commands,
		c.replaceStuck(members.IDs()).Commands,
		{c.describePending(c.serverOf("basic-tikv-2"), "a").Command},
	} {
		if last := commands[len(commands)-1]; !strings.Contains(last, "delete pod --wait=false ") {
			t.Errorf("step %d: %s", i, last)
		}
	}
}

// After a killed resume, the new volumes of lost stores can share a node. If their helpers avoid
// each other's pods, status cannot read these volumes, and takes them for stores that are back.
func TestHelperOfALostStoreReservesNoNodeAfterTheStart(t *testing.T) {
	c := mustOpen(t, map[string]string{tidbClusters: "[{spec: {tikv: {replicas: 1}}}]",
		"persistentvolumeclaims": oneClaim})
	lost, started := []string{c.servers[0].Host}, []deploy.Role{deploy.PD, deploy.TiKV}
	for _, x := range []struct {
		record
		reserves bool
	}{
		{record{Started: started}, true},
		{record{Out: lost, Started: started[:1]}, true},
		{record{Out: lost, Started: started}, false},
	} {
		c.record = x.record
		if got := c.reserveNode(c.servers[0], ""); (got.Required != nil) != x.reserves {
			t.Errorf("%+v: %+v", x.record, got)
		}
	}
}
