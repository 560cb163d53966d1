// Command delay is a ProxyCommand of ssh that lengthens each round trip: delay 50ms HOST:PORT.
// It needs no netem in the kernel, and does not limit the bandwidth.
package main

import (
	"io"
	"log"
	"net"
	"os"
	"time"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: delay DURATION HOST:PORT")
	}
	trip, err := time.ParseDuration(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	conn, err := net.DialTimeout("tcp", os.Args[2], 10*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		relay(conn, os.Stdin, trip/2)
		_ = conn.(*net.TCPConn).CloseWrite() // the other direction ends the program
	}()
	relay(os.Stdout, conn, trip/2)
}

// relay copies until either side ends. Each byte waits for delay.
func relay(to io.Writer, from io.Reader, delay time.Duration) {
	type packet struct {
		due  time.Time
		data []byte
	}
	line := make(chan packet, 256)
	go func() {
		defer close(line)
		for buf := make([]byte, 64<<10); ; {
			n, err := from.Read(buf)
			line <- packet{time.Now().Add(delay), append([]byte(nil), buf[:n]...)}
			if err != nil {
				return
			}
		}
	}()
	for p := range line {
		time.Sleep(time.Until(p.due))
		if _, err := to.Write(p.data); err != nil {
			return
		}
	}
}
