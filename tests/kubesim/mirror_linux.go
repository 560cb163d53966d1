package kubesim

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"
)

// object is any object of Kubernetes.
type object interface{ key() string }

// mirror is a copy of all objects of one resource, which a watch keeps current. To list them in
// each round of the stand-ins would cost the API server more than all calls of the tool.
type mirror[T object] struct {
	mu      sync.Mutex
	objects map[string]T
}

// list returns the objects in the order of their keys.
func (m *mirror[T]) list() (all []T) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(m.objects)) {
		all = append(all, m.objects[key])
	}
	return all
}

// startMirror mirrors the resource at a path of the API until the test ends.
func startMirror[T object](c *Cluster, path string) *mirror[T] {
	m := &mirror[T]{}
	go repeat(c.t, func() { m.follow(c, path) })
	return m
}

// follow lists the objects, and applies their changes until the API server ends the watch.
func (m *mirror[T]) follow(c *Cluster, path string) {
	var list struct {
		Metadata struct{ ResourceVersion string }
		Items    []T
	}
	if c.request("GET", path, "", &list) != nil {
		return
	}
	m.mu.Lock()
	m.objects = map[string]T{}
	for _, o := range list.Items {
		m.objects[o.key()] = o
	}
	m.mu.Unlock()

	resp, err := c.send("GET", path+"?watch=1&resourceVersion="+list.Metadata.ResourceVersion, "")
	if err != nil {
		return
	}
	defer resp.Body.Close()
	for events := json.NewDecoder(resp.Body); ; {
		var event struct {
			Type   string
			Object T
		}
		if events.Decode(&event) != nil {
			return
		}
		m.mu.Lock()
		switch event.Type {
		case "ADDED", "MODIFIED":
			m.objects[event.Object.key()] = event.Object
		case "DELETED":
			delete(m.objects, event.Object.key())
		}
		m.mu.Unlock()
	}
}
