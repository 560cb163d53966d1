package kube

import (
	"context"
	"slices"
)

// The reclaim policy of a volume decides whether its data survive the deletion of its claim.
// tidb-operator 1 sets each volume to spec.pvReclaimPolicy in every round, even while it is paused.
// But it does not if it lacks the right, so only the volume itself can show that the data stay.

const retain = "Retain"

// describeDeletion says whether the deletion of some claims destroys their data, and how to prevent
// that.
func (c *cluster) describeDeletion(claims []string) string {
	var names []string
	for _, name := range claims {
		if volume := c.claims[name].Spec.VolumeName; volume != "" {
			names = append(names, volume)
		}
	}
	if len(names) == 0 {
		return "no volume is bound to these claims, so no data is destroyed"
	}
	keep := c.spell(slices.Concat([]string{"patch", "pv"}, names,
		[]string{"-p", `{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}`})...)
	const destroys = "deleting these claims DESTROYS their data, because "
	if c.reclaimPolicy != "" && c.reclaimPolicy != retain {
		return destroys + "spec.pvReclaimPolicy is " + c.reclaimPolicy + ". To keep them, first " +
			"type:\n    " + c.spell("patch", c.resource, c.name, "--type=merge", "-p",
			`{"spec":{"pvReclaimPolicy":"Retain"}}`) + "\n    " + keep
	}
	// The call has its own timeout. A Role cannot allow it.
	volumes, err := get[persistentVolume](context.Background(), c.kubectl, "persistentvolumes",
		names...)
	if err != nil {
		return "deleting these claims MAY DESTROY their data: you cannot read the reclaim policy of " +
			"the volumes. To keep them, first let an administrator type:\n    " + keep
	}
	for _, v := range volumes {
		if policy := v.Spec.PersistentVolumeReclaimPolicy; policy != retain {
			return destroys + v.Name + " has the reclaim policy " + policy + ". To keep them, " +
				"first type:\n    " + keep
		}
	}
	return "the data stays on the volumes, whose reclaim policy is Retain: " + listOf(names)
}
