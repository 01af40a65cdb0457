// Reads files of many sizes with the small buffers of Go's standard library. Arguments: a NameNode's address, a user and a directory.
package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net"
	"os"

	"github.com/colinmarc/hdfs/v2"
)

// The client reconnects without an error when it makes no progress, so a limit turns a hang into a failure.
const connectionsMax = 8

var sizes = []int{8, 512, 513, 8_000, 8_201, 15_000, 16_384, 1_000_000, 1 << 20, 4<<20 + 15_000}

// Each returns the end of the file, or all of it.
var readers = map[string]func(*hdfs.FileReader) ([]byte, error){
	"ReadAll": func(file *hdfs.FileReader) ([]byte, error) { return io.ReadAll(file) },
	"Scanner": func(file *hdfs.FileReader) (data []byte, _ error) {
		scanner := bufio.NewScanner(file)
		scanner.Split(bufio.ScanBytes)
		for scanner.Scan() {
			data = append(data, scanner.Bytes()...)
		}
		return data, scanner.Err()
	},
	"ReadAt": func(file *hdfs.FileReader) ([]byte, error) {
		footer := make([]byte, 8)
		_, err := file.ReadAt(footer, file.Stat().Size()-8)
		return footer, err
	},
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	connections, exitCode := 0, 0
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if connections++; connections > connectionsMax {
			return nil, errors.New("too many connections")
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	client := must(hdfs.NewClient(hdfs.ClientOptions{Addresses: os.Args[1:2], User: os.Args[2], DatanodeDialFunc: dial}))
	for _, size := range sizes {
		path, data := fmt.Sprintf("%s/%d", os.Args[3], size), make([]byte, size)
		rand.New(rand.NewSource(int64(size))).Read(data)
		connections = 0
		writer := must(client.Create(path))
		must(must(writer.Write(data)), writer.Close())
		for name, read := range readers {
			connections = 0
			file, expected := must(client.Open(path)), data
			if name == "ReadAt" {
				expected = data[size-8:]
			}
			if found, err := read(file); err != nil || !bytes.Equal(found, expected) {
				log.Printf("%s failed on a file of %d bytes: %v", name, size, err)
				exitCode = 1
			}
			file.Close()
		}
	}
	os.Exit(exitCode)
}
