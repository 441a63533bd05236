module moby

go 1.27.0

require (
	github.com/moby/moby/api v1.57.0
	github.com/moby/moby/client v0.6.3
)
