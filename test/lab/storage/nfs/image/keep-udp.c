// Keeps the UDP sockets of Debian 13's NFS-Ganesha working. Its RPC library shuts such a socket down after the first
// request, and then spins (nfs-ganesha/ntirpc, pull request 318). statd needs UDP to report the boot of a client.

#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int shutdown(int file, int how) {
  int type = 0;
  socklen_t size = sizeof type;
  getsockopt(file, SOL_SOCKET, SO_TYPE, &type, &size);
  return type == SOCK_DGRAM ? 0 : syscall(SYS_shutdown, file, how);
}
