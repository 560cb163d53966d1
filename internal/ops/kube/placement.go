package kube

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
)

// The scheduler has the same words for a disk that is gone with its node, and for a network volume
// whose zone has no node right now. Only the volume tells them apart, or else its provisioner.

type persistentVolume struct {
	object
	Spec struct {
		PersistentVolumeReclaimPolicy string
		NodeAffinity                  struct {
			Required struct{ NodeSelectorTerms []nodeTerm }
		}
	}
}

// nodeTerm selects the nodes that meet all its requirements.
type nodeTerm struct{ MatchExpressions, MatchFields []requirement }

// nodeKey matches the labels that name one node. Drivers of local disks have their own, such as
// topology.topolvm.io/node and openebs.io/nodeid.
var nodeKey = regexp.MustCompile(`(?i)^metadata\.name$|(^|[/.-])(host|node)-?(name|id)?$`)

// localProvisioners make only volumes that are tied to one node.
var localProvisioners = []string{"rancher.io/local-path", "topolvm.io", "topolvm.cybozu.com",
	"openebs.io/local", "local.csi.openebs.io", "zfs.csi.openebs.io", "directpv-min-io",
	"localplugin.csi.alibabacloud.com"}

// placement says where the volume of a claim can be mounted.
type placement struct {
	// isOnOneNode: the volume is known to be tied to one node, so it is lost with that node.
	isOnOneNode bool
	// labels are those of a node that could mount it; "" if the volume cannot be read.
	labels string
}

// findPlacement reads the volume of a claim. A Role cannot allow that.
func (c *cluster) findPlacement(ctx context.Context, data *claim) placement {
	if name := data.Spec.VolumeName; name != "" {
		volumes, err := get[persistentVolume](ctx, c.kubectl, "persistentvolumes", name)
		if err == nil && len(volumes) > 0 {
			return volumes[0].placement()
		}
	}
	provisioner := cmp.Or(data.Annotations["volume.kubernetes.io/storage-provisioner"],
		data.Annotations["volume.beta.kubernetes.io/storage-provisioner"])
	return placement{isOnOneNode: slices.Contains(localProvisioners, provisioner)}
}

func (v persistentVolume) placement() placement {
	terms := v.Spec.NodeAffinity.Required.NodeSelectorTerms
	var choices []string
	namesNode := false
	for _, term := range terms {
		var labels []string
		for _, r := range slices.Concat(term.MatchExpressions, term.MatchFields) {
			if r.Operator == "In" {
				labels = append(labels, r.Key+"="+strings.Join(r.Values, "|"))
				namesNode = namesNode || nodeKey.MatchString(r.Key) && len(r.Values) == 1
			}
		}
		choices = append(choices, strings.Join(labels, ","))
	}
	return placement{isOnOneNode: namesNode && len(terms) == 1,
		labels: cmp.Or(strings.Join(choices, " or "), "the zone of "+v.Name)}
}
