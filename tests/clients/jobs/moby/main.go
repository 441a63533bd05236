// Command moby uses moby's Go client on the image in $IMAGE, and prints its results as JSON.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log"
	"os"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

var (
	ctx     = context.Background()
	image   = os.Getenv("IMAGE")
	docker  = must(client.New(client.FromEnv))
	results = map[string]any{}
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func useImages() {
	check(must(docker.ImagePull(ctx, image, client.ImagePullOptions{})).Wait(ctx))
	must(docker.ImageTag(ctx, client.ImageTagOptions{Source: image, Target: "moby:1"}))
	archive := must(io.ReadAll(must(docker.ImageSave(ctx, []string{"moby:1"}))))
	must(docker.ImageRemove(ctx, "moby:1", client.ImageRemoveOptions{}))
	must(io.ReadAll(must(docker.ImageLoad(ctx, bytes.NewReader(archive)))))
	filter := make(client.Filters).Add("reference", "moby")
	results["images"] = len(must(docker.ImageList(ctx, client.ImageListOptions{Filters: filter})).Items)
}

func runContainer() {
	network := must(docker.NetworkCreate(ctx, "moby", client.NetworkCreateOptions{}))
	_, err := docker.NetworkCreate(ctx, "moby", client.NetworkCreateOptions{})
	results["conflict"] = errdefs.IsConflict(err)
	id := must(docker.ContainerCreate(ctx, client.ContainerCreateOptions{
		Config: &container.Config{
			Image: image, Cmd: []string{"sh", "-c", "cat; echo err >&2; exit 3"},
			OpenStdin: true, StdinOnce: true, AttachStdin: true,
		},
		HostConfig: &container.HostConfig{NetworkMode: "moby"},
	})).ID
	filter := make(client.Filters).Add("container", id).Add("event", "start", "die", "destroy")
	events := docker.Events(ctx, client.EventsListOptions{Filters: filter, Since: "1"})
	stream := must(docker.ContainerAttach(ctx, id, client.ContainerAttachOptions{
		Stream: true, Stdin: true, Stdout: true, Stderr: true,
	}))
	exit := docker.ContainerWait(ctx, id, client.ContainerWaitOptions{Condition: "next-exit"})
	must(docker.ContainerStart(ctx, id, client.ContainerStartOptions{}))
	must(stream.Conn.Write([]byte("in\n")))
	check(stream.CloseWrite())
	var stdout, stderr bytes.Buffer
	must(stdcopy.StdCopy(&stdout, &stderr, stream.Reader))
	results["output"] = []string{stdout.String(), stderr.String()}
	select {
	case result := <-exit.Result:
		results["exit"] = result.StatusCode
	case err := <-exit.Error:
		check(err)
	}
	usage := must(docker.DiskUsage(ctx, client.DiskUsageOptions{Containers: true, Verbose: true}))
	results["usage"] = len(usage.Containers.Items)
	must(docker.ContainerRemove(ctx, id, client.ContainerRemoveOptions{}))
	must(docker.NetworkRemove(ctx, network.ID, client.NetworkRemoveOptions{}))
	var actions []string
	for len(actions) < 3 {
		select {
		case event := <-events.Messages:
			actions = append(actions, string(event.Action))
		case err := <-events.Err:
			check(err)
		}
	}
	results["events"] = actions
	_, err = docker.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	results["notFound"] = errdefs.IsNotFound(err)
}

func runService() {
	results["nodes"] = len(must(docker.NodeList(ctx, client.NodeListOptions{})).Items)
	spec := swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: "moby"},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: image, Command: []string{"sleep", "999"}, StopSignal: "KILL"},
		},
	}
	id := must(docker.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec, QueryRegistry: true})).ID
	options := client.TaskListOptions{Filters: make(client.Filters).Add("service", id)}
	for range time.Tick(100 * time.Millisecond) {
		tasks := must(docker.TaskList(ctx, options)).Items
		if len(tasks) > 0 && tasks[0].Status.State == swarm.TaskStateRunning {
			results["tasks"] = len(tasks)
			break
		}
	}
	must(docker.ServiceRemove(ctx, id, client.ServiceRemoveOptions{}))
}

func main() {
	useImages()
	runContainer()
	runService()
	check(json.NewEncoder(os.Stdout).Encode(results))
}
