// Fails in the way that its argument names.
package main

import (
	"os"
	"runtime/debug"
	"sync"
)

func depth(n int) int { return depth(n+1) + 1 }

func main() {
	switch os.Args[1] {
	case "stack":
		debug.SetMaxStack(1 << 16)
		depth(0)
	case "unlock":
		new(sync.Mutex).Unlock()
	case "closed":
		done := make(chan int)
		close(done)
		close(done)
	}
}
