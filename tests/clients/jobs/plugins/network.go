package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"

	"github.com/docker/go-plugins-helpers/network"
)

// netDriver gives each network a bridge, and each endpoint a veth pair. It needs /bin/busybox.
//
// Options of a network: gateway=none, prefix, route. Options of an endpoint: address, and
// join=refuse, hang or missing.
type netDriver struct {
	network.Driver // the methods of global drivers, which are never called
	objects        sync.Map
}

func netRun(format string, args ...any) error {
	command := exec.Command("/bin/busybox", strings.Fields("ip "+fmt.Sprintf(format, args...))...)
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %s", command.Args, output)
	}
	return nil
}

// netTrace appends a request to the file $TRACE.
func netTrace(request any) {
	if file, err := os.OpenFile(os.Getenv("TRACE"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
		defer file.Close()
		json.NewEncoder(file).Encode([]any{fmt.Sprintf("%T", request), request})
	}
}

func (d *netDriver) option(id, name string) string {
	stored, _ := d.objects.Load(id)
	options, _ := stored.(map[string]any)
	value, _ := options[name].(string)
	return value
}

func (d *netDriver) GetCapabilities() (*network.CapabilitiesResponse, error) {
	return &network.CapabilitiesResponse{Scope: network.LocalScope}, nil
}

func (d *netDriver) CreateNetwork(r *network.CreateNetworkRequest) error {
	netTrace(r)
	options := r.Options["com.docker.network.generic"].(map[string]any)
	d.objects.Store(r.NetworkID, options)
	err := netRun("link add tpb%.8s type bridge", r.NetworkID)
	if gateway := r.IPv4Data[0].Gateway; gateway != "" && options["gateway"] != "none" {
		options["router"], _, _ = strings.Cut(gateway, "/")
		err = cmp.Or(err, netRun("addr add %s dev tpb%.8s", gateway, r.NetworkID))
	}
	return cmp.Or(err, netRun("link set tpb%.8s up", r.NetworkID))
}

func (d *netDriver) DeleteNetwork(r *network.DeleteNetworkRequest) error {
	netTrace(r)
	return netRun("link delete tpb%.8s", r.NetworkID)
}

var netVethLock sync.Mutex

func (d *netDriver) CreateEndpoint(r *network.CreateEndpointRequest) (*network.CreateEndpointResponse, error) {
	netTrace(r)
	d.objects.Store(r.EndpointID, r.Options)
	// BusyBox cannot name the peer, which the kernel calls veth0.
	netVethLock.Lock()
	defer netVethLock.Unlock()
	chosen := &network.EndpointInterface{Address: d.option(r.EndpointID, "address")}
	return &network.CreateEndpointResponse{Interface: chosen}, cmp.Or(
		netRun("link add tph%.8s type veth", r.EndpointID),
		netRun("link set veth0 name tpc%.8s", r.EndpointID),
		netRun("link set tph%.8s master tpb%.8s", r.EndpointID, r.NetworkID),
		netRun("link set tph%.8s up", r.EndpointID),
	)
}

// DeleteEndpoint fails unless the daemon has returned the container's end under its first name.
func (d *netDriver) DeleteEndpoint(r *network.DeleteEndpointRequest) error {
	netTrace(r)
	return netRun("link delete tpc%.8s", r.EndpointID)
}

func (d *netDriver) Join(r *network.JoinRequest) (*network.JoinResponse, error) {
	netTrace(r)
	response := &network.JoinResponse{Gateway: d.option(r.NetworkID, "router")}
	response.InterfaceName.SrcName = "tpc" + r.EndpointID[:8]
	response.InterfaceName.DstPrefix = cmp.Or(d.option(r.NetworkID, "prefix"), "eth")
	if route := d.option(r.NetworkID, "route"); route != "" {
		response.StaticRoutes = []*network.StaticRoute{{Destination: route, NextHop: response.Gateway}}
	}
	switch d.option(r.EndpointID, "join") {
	case "refuse":
		return nil, fmt.Errorf("no port is free")
	case "hang":
		select {}
	case "missing":
		response.InterfaceName.SrcName = "missing"
	}
	return response, nil
}

func (d *netDriver) Leave(r *network.LeaveRequest) error {
	netTrace(r)
	return nil
}

func (d *netDriver) EndpointInfo(*network.InfoRequest) (*network.InfoResponse, error) {
	return &network.InfoResponse{}, nil
}

func (d *netDriver) ProgramExternalConnectivity(r *network.ProgramExternalConnectivityRequest) error {
	netTrace(r)
	return nil
}

func (d *netDriver) RevokeExternalConnectivity(r *network.RevokeExternalConnectivityRequest) error {
	netTrace(r)
	return nil
}

func init() {
	kinds["network"] = func(listener net.Listener, _ []string) error {
		return network.NewHandler(&netDriver{}).Serve(listener)
	}
}
