package kube

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// A volume without a living node is lost only if it is known to be tied to one node.
func TestOnlyLocalVolumesAreLostWithTheirNodes(t *testing.T) {
	term := func(key, values string) string {
		return "{matchExpressions: [{key: " + key + ", operator: In, values: [" + values + "]}]}"
	}
	const lost, unknown, zone = "", "get persistentvolumes", "topology.kubernetes.io/zone"
	for _, c := range []struct{ terms, provisioner, advice string }{
		{terms: term(hostnameKey, "n1"), advice: lost},
		{terms: term("topology.topolvm.io/node", "n1"), advice: lost},
		{terms: term("openebs.io/nodeid", "n1"), advice: lost},
		{terms: "{matchFields: [{key: metadata.name, operator: In, values: [n1]}]}", advice: lost},
		{terms: term(zone, "b"), advice: "add a node with " + zone + "=b,"},
		{terms: term(zone, "b"), provisioner: "topolvm.io", advice: zone + "=b"},
		{terms: term(zone, "b") + "," + term(zone, "c"), advice: zone + "=b or " + zone + "=c"},
		{terms: term("linbit.com/hostname", "n1, n2"), advice: "hostname=n1|n2"},
		{terms: term(hostnameKey, "n1") + "," + term(zone, "b"), advice: zone + "=b"},
		{terms: term("karpenter.sh/nodepool", "db"), advice: "nodepool=db"},
		{provisioner: "rancher.io/local-path", advice: lost},
		{provisioner: "ebs.csi.aws.com", advice: unknown},
		{advice: unknown},
	} {
		objects := map[string]string{tidbClusters: "[{spec: {tikv: {replicas: 1}}}]",
			"persistentvolumeclaims": `[{spec: {volumeName: pv-0}, metadata: {
				name: tikv-basic-tikv-0,
				annotations: {volume.kubernetes.io/storage-provisioner: "` + c.provisioner + `"}}}]`}
		if c.terms != "" {
			objects["persistentvolumes"] = "[{spec: {nodeAffinity: {required: " +
				"{nodeSelectorTerms: [" + c.terms + "]}}}}]"
		}
		cluster := mustOpen(t, objects)
		s := cluster.servers[0]
		data := cluster.claims[s.dataClaim()]
		place := cluster.findPlacement(t.Context(), data)

		helper := new(pod)
		helper.Status.Conditions = conditions{{"PodScheduled", "False",
			"0/1 nodes are available: 1 node(s) didn't match PersistentVolume's node affinity."}}
		_, err := cluster.judgeHelper(t.Context(), s, helper, func() placement { return place },
			time.Minute, nodePatience)
		if isLost := transport.Unreachable(err); isLost != (c.advice == lost) {
			t.Errorf("%+v, after a minute: %v", c, err)
		}
		if c.advice == lost {
			continue
		}
		err = s.lacksNode(data, place)
		if advice := errs.Advice(err).String(); !transport.Refused(err) ||
			!errors.Is(err, errUnscheduled) || !strings.Contains(advice, c.advice) {
			t.Errorf("%+v: %v; %s", c, err, advice)
		}
	}
}
