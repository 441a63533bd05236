// Command cadvisor runs cAdvisor's manager with its Docker plugin, and prints a JSON line with
// the known containers twice a second. cAdvisor publishes its libraries as modules, but not its
// command; the flags are cAdvisor's own.
package main

import (
	"encoding/json"
	"flag"
	"log"
	"os"
	"time"

	_ "github.com/google/cadvisor/container/docker/install"
	"github.com/google/cadvisor/lib/cache/memory"
	"github.com/google/cadvisor/lib/container"
	_ "github.com/google/cadvisor/lib/fs/overlay/install"
	_ "github.com/google/cadvisor/lib/fs/tmpfs/install"
	_ "github.com/google/cadvisor/lib/fs/vfs/install"
	"github.com/google/cadvisor/lib/manager"
	"github.com/google/cadvisor/lib/model"
	"github.com/google/cadvisor/lib/utils/sysfs"
)

func main() {
	flag.Parse()
	metrics := container.MetricSet{}
	for _, kind := range []container.MetricKind{
		container.CpuUsageMetrics, container.MemoryUsageMetrics, container.DiskIOMetrics,
		container.DiskUsageMetrics, container.NetworkUsageMetrics,
	} {
		metrics[kind] = struct{}{}
	}
	cadvisor, err := manager.New(memory.New(time.Minute, nil), sysfs.NewRealSysFs(),
		manager.HousekeepingConfigFlags, metrics, nil, nil, "", 0)
	if err != nil {
		log.Fatal(err)
	}
	if err := cadvisor.Start(); err != nil {
		log.Fatal(err)
	}
	for range time.Tick(500 * time.Millisecond) {
		containers, err := cadvisor.AllDockerContainers(&model.ContainerInfoRequest{NumStats: 1})
		if err != nil {
			log.Print(err)
			continue
		}
		if err := json.NewEncoder(os.Stdout).Encode(containers); err != nil {
			log.Fatal(err)
		}
	}
}
