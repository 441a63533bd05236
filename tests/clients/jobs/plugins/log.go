package main

import (
	"encoding/binary"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"

	"github.com/docker/go-plugins-helpers/sdk"
)

// logFields decodes a protobuf message of varints and strings, by field number.
func logFields(message []byte) map[uint64]any {
	fields := map[uint64]any{}
	for len(message) > 0 {
		tag, tagSize := binary.Uvarint(message)
		value, size := binary.Uvarint(message[tagSize:])
		message = message[tagSize+size:]
		fields[tag>>3] = value
		if tag&7 == 2 {
			fields[tag>>3], message = string(message[:value]), message[value:]
		}
	}
	return fields
}

// logCopy records each entry of a FIFO, until its end.
func logCopy(fifo *os.File, container any, record func(map[string]any)) {
	defer fifo.Close()
	for size := uint32(0); binary.Read(fifo, binary.BigEndian, &size) == nil; {
		message := make([]byte, size)
		if _, err := io.ReadFull(fifo, message); err != nil {
			return
		}
		fields := logFields(message)
		entry := map[string]any{"Name": container, "Source": fields[1], "Time": fields[2], "Line": fields[3], "Partial": fields[4]}
		if metadata, ok := fields[5].(string); ok {
			entry["Metadata"] = logFields([]byte(metadata))
		}
		record(entry)
	}
}

// The kind "log FILE" appends its calls and entries to FILE as JSON. It refuses the option "refuse".
func init() {
	kinds["log"] = func(listener net.Listener, args []string) error {
		output, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
		if err != nil {
			return err
		}
		record := func(event map[string]any) { json.NewEncoder(output).Encode(event) }
		handler := sdk.NewHandler(`{"Implements": ["LogDriver"]}`)
		handle := func(method string, serve func(file string, info map[string]any) (refusal string)) {
			handler.HandleFunc("/LogDriver."+method, func(w http.ResponseWriter, r *http.Request) {
				var request struct {
					File string
					Info map[string]any
				}
				if sdk.DecodeRequest(w, r, &request) == nil {
					record(map[string]any{"Call": method, "File": request.File, "Info": request.Info})
					sdk.EncodeResponse(w, map[string]string{"Err": serve(request.File, request.Info)}, false)
				}
			})
		}
		handle("StopLogging", func(string, map[string]any) string { return "" })
		handle("StartLogging", func(file string, info map[string]any) string {
			options, _ := info["Config"].(map[string]any)
			if reason, ok := options["refuse"].(string); ok {
				return reason
			}
			fifo, err := os.Open(file)
			if err != nil {
				return err.Error()
			}
			go logCopy(fifo, info["ContainerName"], record)
			return ""
		})
		return handler.Serve(listener)
	}
}
