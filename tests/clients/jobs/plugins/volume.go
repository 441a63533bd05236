package main

import (
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/docker/go-plugins-helpers/volume"
)

// volumeDriver keeps global volumes in root/NAME/data, and a file for each mount in
// root/NAME/mounts. Mount does not answer while the file root/NAME/hold exists.
type volumeDriver struct{ root string }

func (d volumeDriver) Create(r *volume.CreateRequest) error {
	if err := os.MkdirAll(filepath.Join(d.root, r.Name, "mounts"), 0o755); err != nil {
		return err
	}
	return os.Mkdir(filepath.Join(d.root, r.Name, "data"), 0o755)
}

func (d volumeDriver) List() (*volume.ListResponse, error) {
	entries, err := os.ReadDir(d.root)
	response := &volume.ListResponse{}
	for _, entry := range entries {
		response.Volumes = append(response.Volumes, &volume.Volume{Name: entry.Name()})
	}
	return response, err
}

func (d volumeDriver) Get(r *volume.GetRequest) (*volume.GetResponse, error) {
	_, err := os.Stat(filepath.Join(d.root, r.Name))
	return &volume.GetResponse{Volume: &volume.Volume{Name: r.Name}}, err
}

func (d volumeDriver) Remove(r *volume.RemoveRequest) error {
	if err := os.Remove(filepath.Join(d.root, r.Name, "mounts")); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(d.root, r.Name))
}

func (d volumeDriver) Path(r *volume.PathRequest) (*volume.PathResponse, error) {
	return &volume.PathResponse{Mountpoint: filepath.Join(d.root, r.Name, "data")}, nil
}

func (d volumeDriver) Mount(r *volume.MountRequest) (*volume.MountResponse, error) {
	if err := os.WriteFile(filepath.Join(d.root, r.Name, "mounts", r.ID), nil, 0o644); err != nil {
		return nil, err
	}
	for {
		if _, err := os.Stat(filepath.Join(d.root, r.Name, "hold")); err != nil {
			return &volume.MountResponse{Mountpoint: filepath.Join(d.root, r.Name, "data")}, nil
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (d volumeDriver) Unmount(r *volume.UnmountRequest) error {
	return os.Remove(filepath.Join(d.root, r.Name, "mounts", r.ID))
}

func (volumeDriver) Capabilities() *volume.CapabilitiesResponse {
	return &volume.CapabilitiesResponse{Capabilities: volume.Capability{Scope: "global"}}
}

func init() {
	kinds["volume"] = func(listener net.Listener, args []string) error {
		return volume.NewHandler(volumeDriver{args[0]}).Serve(listener)
	}
}
