//! The socket calls other than reads and writes. TCP is virtual, and has no IPv6. The kernel implements all other sockets.

use std::net::SocketAddrV4;
use std::os::fd::RawFd;

use libc::*;

use super::descriptors::classify;
use super::transfer::{is_blocking, retry, when_ready};
use crate::trap::call::{Call, Outcome};
use crate::trap::kernel;
use crate::trap::shared::world;
use crate::world::Errno;
use crate::world::clocks::{MILLISECOND, SECOND};
use crate::world::process::Descriptor;
use crate::world::scheduler::Channel;
use crate::world::tcp::{Network, SocketId};

pub fn create(call: &Call) -> Outcome {
    let is_stream = call.int(1) & !(SOCK_NONBLOCK | SOCK_CLOEXEC) == SOCK_STREAM;
    if call.int(0) == AF_INET6 {
        return Err(EAFNOSUPPORT);
    }
    let fd = call.forward()?;
    if call.int(0) == AF_INET && is_stream {
        let mut world = world();
        let machine = world.thread().machine;
        let socket = world.network.create(machine);
        world.open(fd as RawFd, Descriptor::Socket(socket));
    } else if call.int(0) == AF_INET {
        world().open(fd as RawFd, Descriptor::Stream(Channel::Udp));
    }
    Ok(fd)
}

pub fn serve(call: &Call) -> Outcome {
    match (classify(call, call.fd())?, call.number()) {
        (Descriptor::Socket(socket), SYS_accept | SYS_accept4) => accept(call, socket),
        (Descriptor::Socket(socket), SYS_connect) => connect(call, socket),
        (Descriptor::Socket(socket), _) => {
            world().with_network(|network| serve_at_once(call, network, socket)).map(|()| 0)
        }
        (_, SYS_accept | SYS_accept4) => {
            let fd = when_ready(call, Channel::Kernel, POLLIN, || call.forward())?;
            classify(call, fd as RawFd).map(|_| fd)
        }
        (Descriptor::Stream(channel), SYS_connect | SYS_shutdown | SYS_sendmmsg) => {
            call.forward().inspect(|_| world().scheduler.wake_all(channel))
        }
        _ => call.forward(),
    }
}

fn serve_at_once(call: &Call, network: &mut Network, socket: SocketId) -> Result<(), Errno> {
    match call.number() {
        SYS_bind => network.bind(socket, read_address(call)?)?,
        SYS_listen => network.listen(socket)?,
        SYS_shutdown => network.shutdown(socket, call.int(1) != SHUT_WR, call.int(1) != SHUT_RD)?,
        SYS_getsockname => write_address(call, network.local_address(socket)),
        SYS_getpeername => write_address(call, network.remote_address(socket)?),
        SYS_setsockopt => set_option(call, network, socket)?,
        SYS_getsockopt => {
            call.forward()?;
            if (call.int(1), call.int(2)) == (SOL_SOCKET, SO_ERROR) {
                call.pointer(3).write(network.take_error(socket).unwrap_or(0));
            }
        }
        _ => return Err(EOPNOTSUPP),
    }
    Ok(())
}

fn accept(call: &Call, listener: SocketId) -> Outcome {
    let flags = if call.number() == SYS_accept4 { call.int(3) } else { 0 };
    // The descriptor is allocated first, so that the connection stays in the queue if there is no free one.
    let fd = kernel::tcp_socket(flags)? as RawFd;
    let accepted =
        retry(call, Channel::Socket(listener), SO_RCVTIMEO, || world().network.accept(listener));
    let (socket, remote) = accepted.inspect_err(|_| kernel::close(fd))?;
    world().open(fd, Descriptor::Socket(socket));
    write_address(call, remote);
    Ok(fd as usize)
}

fn connect(call: &Call, socket: SocketId) -> Outcome {
    let remote = read_address(call)?;
    retry(call, Channel::Socket(socket), SO_SNDTIMEO, || {
        match world().with_network(|network| network.connect(socket, remote)) {
            EISCONN => Ok(0),
            EINPROGRESS | EALREADY if is_blocking(call) => Err(EAGAIN),
            error => Err(error),
        }
    })
}

fn set_option(call: &Call, network: &mut Network, socket: SocketId) -> Result<(), Errno> {
    // The kernel validates the value, and keeps it for `getsockopt`.
    call.forward()?;
    let value = || call.pointer(3).read::<u32>().map_or(0, u64::from);
    network.configure(socket, |options| match (call.int(1), call.int(2)) {
        (SOL_SOCKET, SO_KEEPALIVE) => options.keepalive = value() != 0,
        (SOL_SOCKET, SO_REUSEADDR) => options.reuses_address = value() != 0,
        (SOL_SOCKET, SO_LINGER) => {
            options.resets_on_close =
                matches!(call.pointer(3).read(), Ok(linger { l_onoff: 1.., l_linger: 0 }))
        }
        (IPPROTO_TCP, TCP_KEEPIDLE) => options.keepalive_idle = value() * SECOND,
        (IPPROTO_TCP, TCP_KEEPINTVL) => options.keepalive_interval = value() * SECOND,
        (IPPROTO_TCP, TCP_KEEPCNT) => options.keepalive_probes = value(),
        (IPPROTO_TCP, TCP_USER_TIMEOUT) => {
            options.user_timeout = (value() > 0).then(|| value() * MILLISECOND)
        }
        _ => {}
    });
    Ok(())
}

fn read_address(call: &Call) -> Result<SocketAddrV4, Errno> {
    let address: sockaddr_in = call.pointer(1).read()?;
    if i32::from(address.sin_family) != AF_INET {
        return Err(EAFNOSUPPORT);
    }
    Ok(SocketAddrV4::new(
        u32::from_be(address.sin_addr.s_addr).into(),
        u16::from_be(address.sin_port),
    ))
}

fn write_address(call: &Call, address: SocketAddrV4) {
    let sin_addr = in_addr { s_addr: address.ip().to_bits().to_be() };
    if let Some(result) = call.pointer(1).non_null() {
        result.write(sockaddr_in {
            sin_family: AF_INET as u16,
            sin_port: address.port().to_be(),
            sin_addr,
            sin_zero: [0; 8],
        });
        call.pointer(2).write(size_of::<sockaddr_in>() as u32);
    }
}
