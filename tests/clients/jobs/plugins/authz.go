package main

import (
	"net"
	"strings"

	"github.com/docker/go-plugins-helpers/authorization"
)

// authzPlugin denies the requests whose URI contains "forbidden".
type authzPlugin struct{}

func (authzPlugin) AuthZReq(request authorization.Request) authorization.Response {
	if strings.Contains(request.RequestURI, "forbidden") {
		return authorization.Response{Msg: "this name is forbidden"}
	}
	return authorization.Response{Allow: true}
}

func (authzPlugin) AuthZRes(authorization.Request) authorization.Response {
	return authorization.Response{Allow: true}
}

func init() {
	kinds["authz"] = func(listener net.Listener, _ []string) error {
		return authorization.NewHandler(authzPlugin{}).Serve(listener)
	}
}
