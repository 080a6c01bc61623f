package main

import (
	"fmt"
	"ordeal"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

func TestBooking(t *testing.T) {
	bin := t.TempDir()
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	if output, err := exec.Command("go", "build", "-buildvcs=false", "-o", bin).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	flags := strings.Fields("--nemesis none --time-limit 2s --rate 80 --arrivals burst:8 --concurrency 8 --seed 1")
	if err := ordeal.Run("../../../booking.toml", flags...); err != nil {
		t.Error(err)
	}
	err := ordeal.Run("../../../booking.toml:race", flags...)
	if !regexp.MustCompile(`(?s)^the run is invalid.*show's.*report\.html`).MatchString(fmt.Sprint(err)) {
		t.Errorf("the race was not found: %v", err)
	}
}
