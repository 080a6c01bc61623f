// The booking example: `booking` is its workload program, and `booking HOST:PORT` its client program.
package main

import (
	"encoding/json"
	"errors"
	"net/http"
	"ordeal"
	"os"
	"strings"
	"syscall"
	"time"
)

func perform(op ordeal.Op) (any, error) {
	method, body, field := "GET", "", "guests"
	if op.F == "book" {
		method, body, field = "POST", `{"guest":`+string(op.Value)+`}`, "booked"
	}
	request, _ := http.NewRequest(method, "http://"+os.Args[1]+"/shows/"+op.Key, strings.NewReader(body))
	response, err := (&http.Client{Timeout: 1800 * time.Millisecond}).Do(request)
	if errors.Is(err, syscall.ECONNREFUSED) { // The request was not sent.
		return nil, ordeal.Fail(err.Error())
	} else if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != 200 {
		return nil, errors.New(response.Status)
	}
	var reply map[string]any
	err = json.NewDecoder(response.Body).Decode(&reply)
	return reply[field], err
}

func main() {
	if len(os.Args) > 1 {
		ordeal.ServeClient(perform)
	} else {
		rule.Serve()
	}
}
