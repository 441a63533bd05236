// A CSI driver for tests, on the specification's own Go bindings.
//
// A volume is a directory below $STORAGE, which all nodes share. The driver attaches a volume to any
// number of nodes, so only the orchestrator prevents a second writer. It appends each successful
// call for a volume to $STORAGE/calls. While $STORAGE/hold-METHOD exists, calls of that method wait,
// even after their caller has gone.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"path"
	"strconv"
	"syscall"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const zeroDevice = 1<<8 | 5 // stands in for the disk of a block volume

var (
	storage       = os.Getenv("STORAGE")
	node          = os.Getenv("NODE")
	errIncomplete = status.Error(codes.InvalidArgument, "a required field is missing")
	errNotFound   = status.Error(codes.NotFound, "no such volume or node")
)

type driver struct {
	csi.UnimplementedIdentityServer
	csi.UnimplementedControllerServer
	csi.UnimplementedNodeServer
}

func file(parts ...string) string { return path.Join(storage, path.Join(parts...)) }

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

func bind(source, target string) error {
	from, _ := os.Stat(source)
	if to, err := os.Stat(target); err == nil && os.SameFile(from, to) {
		return nil
	}
	return syscall.Mount(source, target, "", syscall.MS_BIND, "")
}

func unmount(target string) error {
	if err := syscall.Unmount(target, 0); err != syscall.EINVAL && err != syscall.ENOENT {
		return err
	}
	return nil
}

func (driver) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: "directories.test", VendorVersion: "1"}, nil
}

func (driver) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}

func (driver) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	response := &csi.GetPluginCapabilitiesResponse{}
	for _, kind := range []csi.PluginCapability_Service_Type{
		csi.PluginCapability_Service_CONTROLLER_SERVICE,
		csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS,
	} {
		response.Capabilities = append(response.Capabilities, &csi.PluginCapability{
			Type: &csi.PluginCapability_Service_{Service: &csi.PluginCapability_Service{Type: kind}},
		})
	}
	return response, nil
}

func (driver) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	response := &csi.ControllerGetCapabilitiesResponse{}
	for _, kind := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
	} {
		response.Capabilities = append(response.Capabilities, &csi.ControllerServiceCapability{
			Type: &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: kind}},
		})
	}
	return response, nil
}

func (driver) CreateVolume(_ context.Context, r *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	if r.Name == "" || len(r.VolumeCapabilities) == 0 {
		return nil, errIncomplete
	}
	if reason := r.Parameters["refuse"]; reason != "" {
		return nil, status.Error(codes.ResourceExhausted, reason)
	}
	id, size := "vol-"+r.Name[max(0, len(r.Name)-100):], r.CapacityRange.GetRequiredBytes()
	text := strconv.FormatInt(size, 10)
	if old, err := os.ReadFile(file(id, "size")); err == nil && string(old) != text {
		return nil, status.Error(codes.AlreadyExists, "the volume has another size")
	}
	if err := os.MkdirAll(file(id, "data"), 0o777); err != nil {
		return nil, err
	}
	return &csi.CreateVolumeResponse{Volume: &csi.Volume{
		VolumeId:           id,
		CapacityBytes:      size,
		VolumeContext:      map[string]string{"mode": r.VolumeCapabilities[0].AccessMode.GetMode().String()},
		AccessibleTopology: r.AccessibilityRequirements.GetRequisite(),
	}}, os.WriteFile(file(id, "size"), []byte(text), 0o644)
}

func (driver) DeleteVolume(_ context.Context, r *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	if r.VolumeId == "" {
		return nil, errIncomplete
	}
	return &csi.DeleteVolumeResponse{}, os.RemoveAll(file(r.VolumeId))
}

func (driver) ValidateVolumeCapabilities(_ context.Context, r *csi.ValidateVolumeCapabilitiesRequest) (*csi.ValidateVolumeCapabilitiesResponse, error) {
	if r.VolumeId == "" || len(r.VolumeCapabilities) == 0 {
		return nil, errIncomplete
	}
	if !exists(file(r.VolumeId)) {
		return nil, errNotFound
	}
	confirmed := &csi.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeCapabilities: r.VolumeCapabilities}
	return &csi.ValidateVolumeCapabilitiesResponse{Confirmed: confirmed}, nil
}

func (driver) ControllerPublishVolume(_ context.Context, r *csi.ControllerPublishVolumeRequest) (*csi.ControllerPublishVolumeResponse, error) {
	if r.VolumeId == "" || r.NodeId == "" || r.VolumeCapability == nil {
		return nil, errIncomplete
	}
	if !exists(file(r.VolumeId)) || !exists(file("node-"+r.NodeId)) {
		return nil, errNotFound
	}
	response := &csi.ControllerPublishVolumeResponse{PublishContext: map[string]string{"node": r.NodeId}}
	return response, os.WriteFile(file(r.VolumeId, "attached-"+r.NodeId), nil, 0o644)
}

func (driver) ControllerUnpublishVolume(_ context.Context, r *csi.ControllerUnpublishVolumeRequest) (*csi.ControllerUnpublishVolumeResponse, error) {
	if r.VolumeId == "" {
		return nil, errIncomplete
	}
	return &csi.ControllerUnpublishVolumeResponse{}, os.RemoveAll(file(r.VolumeId, "attached-"+r.NodeId))
}

func (driver) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	topology := &csi.Topology{Segments: map[string]string{"rack": node}}
	return &csi.NodeGetInfoResponse{NodeId: node, AccessibleTopology: topology}, os.WriteFile(file("node-"+node), nil, 0o644)
}

func (driver) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	staging := &csi.NodeServiceCapability_RPC{Type: csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME}
	return &csi.NodeGetCapabilitiesResponse{
		Capabilities: []*csi.NodeServiceCapability{{Type: &csi.NodeServiceCapability_Rpc{Rpc: staging}}},
	}, nil
}

func (driver) NodeStageVolume(_ context.Context, r *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	if r.VolumeId == "" || r.StagingTargetPath == "" || r.VolumeCapability == nil {
		return nil, errIncomplete
	}
	if r.PublishContext["node"] != node || !exists(file(r.VolumeId, "attached-"+node)) {
		return nil, status.Error(codes.FailedPrecondition, "the volume is not attached to this node")
	}
	return &csi.NodeStageVolumeResponse{}, bind(file(r.VolumeId, "data"), r.StagingTargetPath)
}

func (driver) NodeUnstageVolume(_ context.Context, r *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	if r.VolumeId == "" || r.StagingTargetPath == "" {
		return nil, errIncomplete
	}
	return &csi.NodeUnstageVolumeResponse{}, unmount(r.StagingTargetPath)
}

func (driver) NodePublishVolume(_ context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	if r.VolumeId == "" || r.TargetPath == "" || r.VolumeCapability == nil {
		return nil, errIncomplete
	}
	var err error
	if r.VolumeCapability.GetBlock() == nil {
		if err = os.MkdirAll(r.TargetPath, 0o755); err == nil {
			err = bind(r.StagingTargetPath, r.TargetPath)
		}
	} else if !exists(r.TargetPath) {
		err = syscall.Mknod(r.TargetPath, syscall.S_IFCHR|0o666, zeroDevice)
	}
	return &csi.NodePublishVolumeResponse{}, err
}

func (driver) NodeUnpublishVolume(_ context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	if r.VolumeId == "" || r.TargetPath == "" {
		return nil, errIncomplete
	}
	err := unmount(r.TargetPath)
	if err == nil && exists(r.TargetPath) {
		err = os.Remove(r.TargetPath)
	}
	return &csi.NodeUnpublishVolumeResponse{}, err
}

// record holds a call if a test asks for that, and then logs "METHOD VOLUME NODE TOKEN".
func record(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	method := path.Base(info.FullMethod)
	for exists(file("hold-" + method)) {
		os.WriteFile(file("held-on-"+node), nil, 0o644)
		time.Sleep(20 * time.Millisecond)
	}
	response, err := handle(ctx, request)
	volume, hasVolume := request.(interface{ GetVolumeId() string })
	if err != nil || !hasVolume {
		return response, err
	}
	target, token := node, ""
	if r, ok := request.(interface{ GetNodeId() string }); ok {
		target = r.GetNodeId()
	}
	if r, ok := request.(interface{ GetSecrets() map[string]string }); ok {
		token = r.GetSecrets()["token"]
	}
	calls, err := os.OpenFile(file("calls"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err == nil {
		defer calls.Close()
		_, err = fmt.Fprintln(calls, method, volume.GetVolumeId(), target, token)
	}
	return response, err
}

func main() {
	socket := os.Getenv("CSI_ENDPOINT")
	os.Remove(socket)
	listener, err := net.Listen("unix", socket)
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnaryInterceptor(record))
	csi.RegisterIdentityServer(server, driver{})
	csi.RegisterControllerServer(server, driver{})
	csi.RegisterNodeServer(server, driver{})
	log.Fatal(server.Serve(listener))
}
