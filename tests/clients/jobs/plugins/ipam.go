package main

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/docker/go-plugins-helpers/ipam"
)

// ipamDriver assigns the addresses of a pool from the hundredth on. Each pool and address in use
// is a file in $LEASES.
type ipamDriver struct{}

func ipamPath(name string) string {
	return filepath.Join(os.Getenv("LEASES"), strings.ReplaceAll(name, "/", "_"))
}

func ipamTake(name string) error {
	file, err := os.OpenFile(ipamPath(name), os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("%s is taken", name)
	}
	return file.Close()
}

func (ipamDriver) GetCapabilities() (*ipam.CapabilitiesResponse, error) {
	return &ipam.CapabilitiesResponse{}, nil
}

func (ipamDriver) GetDefaultAddressSpaces() (*ipam.AddressSpacesResponse, error) {
	return &ipam.AddressSpacesResponse{LocalDefaultAddressSpace: "here", GlobalDefaultAddressSpace: "all"}, nil
}

func (ipamDriver) RequestPool(r *ipam.RequestPoolRequest) (*ipam.RequestPoolResponse, error) {
	netTrace(r)
	pool := cmp.Or(r.Pool, map[bool]string{false: "10.88.0.0/24", true: "fd88::/64"}[r.V6])
	return &ipam.RequestPoolResponse{PoolID: pool, Pool: pool}, ipamTake(pool)
}

func (ipamDriver) ReleasePool(r *ipam.ReleasePoolRequest) error {
	netTrace(r)
	return os.Remove(ipamPath(r.PoolID))
}

func (ipamDriver) RequestAddress(r *ipam.RequestAddressRequest) (*ipam.RequestAddressResponse, error) {
	netTrace(r)
	pool := netip.MustParsePrefix(r.PoolID)
	if r.Address != "" {
		return &ipam.RequestAddressResponse{Address: fmt.Sprint(r.Address, "/", pool.Bits())}, ipamTake(r.Address)
	}
	for n, address := 0, pool.Addr(); n < 255; n, address = n+1, address.Next() {
		if n >= 100 && ipamTake(address.String()) == nil {
			return &ipam.RequestAddressResponse{Address: netip.PrefixFrom(address, pool.Bits()).String()}, nil
		}
	}
	return nil, fmt.Errorf("the pool is full")
}

func (ipamDriver) ReleaseAddress(r *ipam.ReleaseAddressRequest) error {
	netTrace(r)
	return os.Remove(ipamPath(r.Address))
}

func init() {
	kinds["ipam"] = func(listener net.Listener, _ []string) error {
		return ipam.NewHandler(ipamDriver{}).Serve(listener)
	}
}
