package main

import (
	"net"
	"os"

	"github.com/docker/go-plugins-helpers/secrets"
)

// secretDriver answers with $PREFIX and the secret's name.
type secretDriver struct{}

func (secretDriver) Get(request secrets.Request) secrets.Response {
	return secrets.Response{Value: []byte(os.Getenv("PREFIX") + request.SecretName)}
}

func init() {
	kinds["secret"] = func(listener net.Listener, _ []string) error {
		return secrets.NewHandler(secretDriver{}).Serve(listener)
	}
}
