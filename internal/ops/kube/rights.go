package kube

import (
	"cmp"
	"context"
	"path"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
)

// right is the permission for one verb on a resource.
type right struct {
	Verb        string `json:"verb"`
	Group       string `json:"group,omitempty"`
	Resource    string `json:"resource"`
	Subresource string `json:"subresource,omitempty"`
	Name        string `json:"name,omitempty"`
	Namespace   string `json:"namespace"`
}

type accessReview struct {
	object
	Spec struct {
		Right right `json:"resourceAttributes"`
	} `json:"spec"`
	Status struct{ Allowed bool } `json:"status,omitzero"`
}

// checkRights returns an error unless the user has all permissions to begin a hold, and to end it.
// Otherwise the user could stop the servers, and be unable to start them. whole says that the hold
// is for the entire cluster. The right to delete claims is not needed: someone else can do that.
func (c *cluster) checkRights(ctx context.Context, isEntire bool) error {
	rights := []right{
		{Verb: "create", Resource: "pods"},
		{Verb: "patch", Resource: "pods"},
		{Verb: "delete", Resource: "pods"},
		{Verb: "create", Resource: "pods", Subresource: "exec"},
		{Verb: "create", Resource: "pods", Subresource: "portforward"},
		{Verb: "create", Resource: "configmaps"},
		{Verb: "get", Resource: "configmaps", Name: c.recordName()},
		{Verb: "update", Resource: "configmaps", Name: c.recordName()},
		{Verb: "delete", Resource: "configmaps", Name: c.recordName()},
	}
	// A hold of the entire cluster pauses the operator. Under tidb-operator v1, which has
	// TidbClusters, it also scales the StatefulSets.
	if isEntire || c.paused {
		resource, group, _ := strings.Cut(c.resource, ".")
		rights = append(rights,
			right{Verb: "patch", Group: group, Resource: resource, Name: c.name})
	}
	if isEntire && c.resource == tidbClusters {
		rights = append(rights, right{Verb: "get", Group: "apps", Resource: "statefulsets"},
			right{Verb: "patch", Group: "apps", Resource: "statefulsets", Subresource: "scale"})
	}
	// After a loss, resume pauses the log backup through its object.
	backups, _, err := c.listLogBackups(ctx)
	if isForbidden(err) {
		c.console.Warn("you may not list %s. If the cluster has a log backup, resume needs the "+
			"Role of docs/runbooks/kubernetes.md", c.backupResource())
	}
	for _, b := range backups {
		resource, group, _ := strings.Cut(c.backupResource(), ".")
		for _, verb := range []string{"get", "patch"} { // kubectl patch reads the object first
			rights = append(rights, right{Verb: verb, Group: group, Resource: resource,
				Name: b.Name, Namespace: b.Namespace})
		}
	}
	reviews := make([]accessReview, len(rights))
	for i, r := range rights {
		r.Namespace = cmp.Or(r.Namespace, c.namespace)
		reviews[i].object = object{APIVersion: "authorization.k8s.io/v1",
			Kind: "SelfSubjectAccessReview"}
		reviews[i].Spec.Right = r
	}
	reviews, err = send(ctx, c.kubectl, reviews, "create")
	if err != nil {
		return err
	}
	var lacking []string
	for _, review := range reviews {
		if r := review.Spec.Right; !review.Status.Allowed {
			what := r.Verb + " " + path.Join(r.Resource, r.Subresource)
			if r.Namespace != c.namespace {
				what += " of " + r.Namespace
			}
			lacking = append(lacking, what)
		}
	}
	if lacking == nil {
		return nil
	}
	return &errs.Error{Class: errs.ErrIO, Op: c.console.Command, Advice: adviseRole,
		Reason: "in " + c.namespace + ", you may not: " + listOf(lacking) + "; nothing was changed"}
}
