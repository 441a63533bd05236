// Test plugins on Docker's helper library. Usage: plugins KIND [ARG...]
package main

import (
	"cmp"
	"log"
	"net"
	"os"
)

// kinds maps a kind to its server. Each file adds its kind in init().
var kinds = map[string]func(listener net.Listener, args []string) error{}

func main() {
	if len(os.Args) < 2 || kinds[os.Args[1]] == nil {
		log.Fatalf("unknown kind of plugin: %v", os.Args[1:])
	}
	path := cmp.Or(os.Getenv("PLUGIN_SOCKET"), "/run/docker/plugins/plugin.sock")
	os.Remove(path)
	// The library's ServeUnix would create /run/docker/plugins on the machine of the tests.
	listener, err := net.Listen("unix", path)
	if err != nil {
		log.Fatal(err)
	}
	log.Printf("serving %v", os.Args[1:])
	log.Fatal(kinds[os.Args[1]](listener, os.Args[2:]))
}
