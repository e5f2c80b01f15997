// A gRPC client that discovers servers as the book's does: each ResolveNow calls GetServers, and gives every address
// new attributes. It prints the number of servers and of leaders in each response.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync"

	"github.com/golang/protobuf/proto"
	"google.golang.org/grpc"
	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/resolver"
)

type server struct {
	Address  string `protobuf:"bytes,2,opt,name=rpc_addr,proto3"`
	IsLeader bool   `protobuf:"varint,3,opt,name=is_leader,proto3"`
}

type listing struct {
	Servers []*server `protobuf:"bytes,1,rep,name=servers,proto3"`
}

func (l *listing) Reset()         { *l = listing{} }
func (l *listing) String() string { return proto.CompactTextString(l) }
func (*listing) ProtoMessage()    {}

type discovery struct {
	sync.Mutex
	seed    *grpc.ClientConn
	channel resolver.ClientConn
}

func (*discovery) Scheme() string { return "servers" }
func (*discovery) Close()         {}

func (d *discovery) Build(_ resolver.Target, channel resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	d.channel = channel
	d.ResolveNow(resolver.ResolveNowOptions{})
	return d, nil
}

func (d *discovery) ResolveNow(resolver.ResolveNowOptions) {
	d.Lock()
	defer d.Unlock()
	var response listing
	if err := d.seed.Invoke(context.Background(), "/log.v1.Log/GetServers", &listing{}, &response); err != nil {
		log.Fatal(err)
	}
	var state resolver.State
	leaders := 0
	for _, each := range response.Servers {
		address := resolver.Address{Addr: each.Address, Attributes: attributes.New("leads", each.IsLeader)}
		state.Addresses = append(state.Addresses, address)
		if each.IsLeader {
			leaders++
		}
	}
	fmt.Printf("%d servers, %d leader\n", len(state.Addresses), leaders)
	d.channel.UpdateState(state)
}

func main() {
	seed, err := grpc.Dial(os.Args[1], grpc.WithInsecure())
	if err != nil {
		log.Fatal(err)
	}
	resolver.Register(&discovery{seed: seed})
	if _, err := grpc.Dial("servers:///", grpc.WithInsecure(), grpc.WithBalancerName("round_robin")); err != nil {
		log.Fatal(err)
	}
	select {}
}
