package kube

import (
	"fmt"
	"strings"
	"testing"
)

// A modelNode is a node as the scheduler's filters see it.
type modelNode struct{ hasVolume, isDead, isTainted, isFull bool }

// refuseProbe returns the scheduler's message for a probe. knowsDead: it avoids dead nodes.
func refuseProbe(nodes []modelNode, knowsDead, toleratesDead, toleratesAll bool) string {
	counts := map[string]int{}
	for _, n := range nodes {
		switch {
		case n.isDead && !toleratesDead, n.isTainted && !toleratesAll:
			counts["node(s) had untolerated taint(s)"]++
		case n.isDead && knowsDead:
			counts["node(s) didn't match Pod's node affinity/selector"]++
		case n.isFull:
			counts["Too many pods"]++
		case !n.hasVolume:
			counts["node(s) didn't match PersistentVolume's node affinity"]++
		default:
			counts["node(s) didn't match pod affinity rules"]++
		}
	}
	var list []string
	for objection, n := range counts {
		list = append(list, fmt.Sprint(n, " ", objection))
	}
	return fmt.Sprintf("0/%d nodes are available: %s.", len(nodes), strings.Join(list, ", "))
}

// In all clusters of three nodes, a volume that a living node can mount is never lost. Any other
// volume is, unless a full node or a dead node's second taint hides that.
func TestOnlyVolumesWithoutALivingNodeAreLost(t *testing.T) {
	for bits := range 1 << 13 {
		bit := func(i int) bool { return bits>>i&1 == 1 }
		knowsDead, avoided := bit(12), 0
		var nodes []modelNode
		var lives, isHidden bool
		for i := 0; i < 12; i += 4 {
			n := modelNode{bit(i), bit(i + 1), bit(i + 2), bit(i + 3)}
			nodes, lives = append(nodes, n), lives || n.hasVolume && !n.isDead
			if n.isDead && knowsDead {
				avoided++
			} else if n.isFull || n.hasVolume && n.isTainted {
				isHidden = true
			}
		}
		a := probeAnswers{refuseProbe(nodes, knowsDead, false, false),
			refuseProbe(nodes, knowsDead, true, false), refuseProbe(nodes, knowsDead, true, true)}
		if isLost := a.showNoLivingNode(avoided); isLost != (!lives && !isHidden) {
			t.Fatalf("%+v: lost: %t, by %+v", nodes, isLost, a)
		}
	}
}

func TestMessagesThatShowALostVolumeByThemselves(t *testing.T) {
	const elsewhere = "0/3 nodes are available: 2 node(s) had volume node affinity conflict"
	for message, want := range map[string]bool{
		elsewhere + ".": true,
		elsewhere + ", 1 node(s) had no available volume zone":                      true,
		elsewhere + ", 1 Insufficient memory":                                       false,
		elsewhere + ", 1 node(s) had untolerated taint {a: b}":                      false,
		"0/3 nodes are available: pod has unbound immediate PersistentVolumeClaims": false,
		"0/3 nodes are available: ":                                                 false,
		"":                                                                          false,
	} {
		if hasOnly(message, cannotMount) != want {
			t.Errorf("%q: %t", message, !want)
		}
	}
}
