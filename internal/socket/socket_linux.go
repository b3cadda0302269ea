package socket

import "golang.org/x/sys/unix"

const pollFinished = unix.POLLRDHUP
