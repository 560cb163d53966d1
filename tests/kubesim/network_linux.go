package kubesim

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strconv"

	"github.com/moby/spdystream"
)

// network returns the file of the pod's network namespace.
func (p *pod) network() string { return "/run/netns/" + p.Namespace + "." + p.Name }

// connect returns the address of a pod. Later pods of that name get the same. The caller has c.mu.
func (c *Cluster) connect(p *pod) string {
	if c.addresses[p.key()] == "" {
		n := len(c.addresses) + 2
		address := fmt.Sprintf("10.88.%d.%d", n/256, n%256)
		must(c.t, shell(`ip netns add $1; ip link add $2 up master pods type veth peer eth0 netns $1
			printf '%s\n' 'link set lo up' 'link set eth0 up' "address add $3/16 dev eth0" \
				"route add default via $4" | ip -netns $1 -batch -`,
			filepath.Base(p.network()), fmt.Sprint("pod", n), address, gateway))
		c.addresses[p.key()] = address
		c.addHost(p.Namespace, p.Name+"."+cmp.Or(p.Spec.Subdomain, "pod"), address)
	}
	return c.addresses[p.key()]
}

// addHost stands in for DNS. A pod knows only the names of its own namespace.
func (c *Cluster) addHost(namespace, name, address string) {
	must(c.t, shell(`cd $1/hosts; echo $4 $3.$2.svc $3.$2 $3 | tee -a all $2`,
		c.dir, namespace, name, address))
}

// proxyServices lets each new service lead to the first of its pods that listens.
func (c *Cluster) proxyServices() {
	var services struct {
		Items []struct {
			Metadata metadata
			Spec     struct {
				ClusterIP string
				Selector  map[string]string
				Ports     []struct{ Port int }
			}
		}
	}
	_ = c.request("GET", "/api/v1/services", "", &services) // the next round tries again
	for _, s := range services.Items {
		if c.services[s.Metadata.UID] || s.Spec.ClusterIP == "None" || s.Spec.Selector == nil {
			continue
		}
		c.services[s.Metadata.UID] = true
		c.addHost(s.Metadata.Namespace, s.Metadata.Name, s.Spec.ClusterIP)
		port := strconv.Itoa(s.Spec.Ports[0].Port)
		listener, err := net.Listen("tcp", net.JoinHostPort(s.Spec.ClusterIP, port))
		must(c.t, err)
		go func() {
			for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
				go func() {
					defer client.Close()
					_ = forward(client, port,
						c.findSelected(s.Metadata.Namespace, s.Spec.Selector)...)
				}()
			}
		}()
	}
}

func (c *Cluster) findSelected(namespace string, selector map[string]string) (addresses []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range c.containers {
		selected := k.Namespace == namespace && k.process != nil
		for label, value := range selector {
			selected = selected && k.Labels[label] == value
		}
		if selected {
			addresses = append(addresses, k.address)
		}
	}
	return addresses
}

// forward connects a client to the first address that listens, until one of the two ends.
func forward(client io.ReadWriter, port string, addresses ...string) error {
	for _, address := range addresses {
		server, err := net.Dial("tcp", net.JoinHostPort(address, port))
		if err != nil {
			continue
		}
		go func() {
			_, _ = io.Copy(server, client)
			server.Close()
		}()
		_, _ = io.Copy(client, server)
		return nil
	}
	return errors.New("connection refused")
}

// streams is the part of a kubelet's API to which the API server passes exec and port-forward.
func (c *Cluster) streams() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/exec/{namespace}/{pod}/{container}", c.serveExec)
	mux.HandleFunc("/portForward/{namespace}/{pod}", c.servePortForward)
	return mux
}

// upgrade turns a request into a connection of SPDY, and returns the streams that the client opens.
func upgrade(w http.ResponseWriter, protocol string) (<-chan *spdystream.Stream, error) {
	raw, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(raw, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n"+
		"X-Stream-Protocol-Version: %s\r\n\r\n", protocol)
	conn, err := spdystream.NewConnection(raw, true)
	if err != nil {
		return nil, err
	}
	streams := make(chan *spdystream.Stream, 8)
	go func() {
		defer raw.Close()
		defer close(streams)
		conn.Serve(func(s *spdystream.Stream) {
			if s.SendReply(http.Header{}, false) == nil {
				streams <- s
			}
		})
	}()
	return streams, nil
}

func (c *Cluster) serveExec(w http.ResponseWriter, r *http.Request) {
	k, process := c.findRunning(r.PathValue("namespace"), r.PathValue("pod"))
	if k == nil || k.main().Name != r.PathValue("container") {
		http.Error(w, "container not found", http.StatusNotFound)
		return
	}
	opened, err := upgrade(w, "v4.channel.k8s.io")
	if err != nil {
		return
	}
	streams := map[string]*spdystream.Stream{}
	for len(streams) < 3+len(r.URL.Query()["input"]) {
		s, ok := <-opened
		if !ok {
			return
		}
		defer s.Close()
		streams[s.Headers().Get("streamType")] = s
	}
	cmd := k.command([]string{"-t", strconv.Itoa(process.Pid), "-m", "-p", "-n"},
		r.URL.Query()["command"])
	cmd.Stdout, cmd.Stderr = streams["stdout"], streams["stderr"]
	if input := streams["stdin"]; input != nil {
		pipe, err := cmd.StdinPipe()
		if err != nil {
			return
		}
		go func() {
			_, _ = io.Copy(pipe, input)
			pipe.Close()
		}()
	}
	status := `{"status":"Success"}`
	if cmd.Run() != nil {
		status = `{"status":"Failure","reason":"NonZeroExitCode",
			"details":{"causes":[{"reason":"ExitCode","message":"1"}]}}`
	}
	_, _ = io.WriteString(streams["error"], status)
}

func (c *Cluster) servePortForward(w http.ResponseWriter, r *http.Request) {
	k, _ := c.findRunning(r.PathValue("namespace"), r.PathValue("pod"))
	if k == nil {
		http.Error(w, "pod not found", http.StatusNotFound)
		return
	}
	opened, err := upgrade(w, "portforward.k8s.io")
	if err != nil {
		return
	}
	failures := map[string]*spdystream.Stream{} // each connection opens that for errors first
	for s := range opened {
		id := s.Headers().Get("requestID")
		failure := failures[id]
		if failure == nil {
			failures[id] = s
			continue
		}
		go func() {
			defer failure.Close()
			defer s.Close()
			if err := forward(s, s.Headers().Get("port"), k.address); err != nil {
				_, _ = io.WriteString(failure, err.Error())
			}
		}()
	}
}
