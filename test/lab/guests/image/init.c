// The only program of a guest. It writes numbered records to its disk, and acknowledges each when it is stored.

// Record N goes to sector N, four times a second. The acknowledgement goes to the console, and by UDP to the network.
// Like a file system, the guest believes that it is alone on its disk.
// So a second copy, or a copy with old memory, overwrites records that were acknowledged.
// Kernel argument: name=NAME. The guest switches itself off at the power button, or at the UDP message "off NAME".

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <fcntl.h>
#include <glob.h>
#include <net/if.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/reboot.h>
#include <sys/syscall.h>
#include <unistd.h>

// The ports are also in network.ts. All guests have the same address, because they only use broadcasts.
enum { SECTOR = 512, ACKNOWLEDGEMENT_PORT = 7777, ORDER_PORT = 7778, PAUSE_MS = 250 };
static const char ADDRESS[] = "203.0.113.2";

static char sector[SECTOR] __attribute__((aligned(4096)));

static void load_drivers(void) {
  glob_t found;
  glob("/modules/*", 0, NULL, &found);
  for (size_t i = 0; i < found.gl_pathc; i++) syscall(SYS_finit_module, open(found.gl_pathv[i], O_RDONLY), "", 0);
}

static int open_network(void) {
  int network = socket(AF_INET, SOCK_DGRAM, 0), yes = 1;
  struct ifreq up = {.ifr_name = "eth0", .ifr_flags = IFF_UP | IFF_BROADCAST};
  ioctl(network, SIOCSIFFLAGS, &up);
  struct ifreq address = {.ifr_name = "eth0"};
  *(struct sockaddr_in *)&address.ifr_addr = (struct sockaddr_in){AF_INET, 0, {inet_addr(ADDRESS)}};
  ioctl(network, SIOCSIFADDR, &address);
  setsockopt(network, SOL_SOCKET, SO_BROADCAST, &yes, sizeof yes);
  setsockopt(network, SOL_SOCKET, SO_BINDTODEVICE, "eth0", 5);
  struct sockaddr_in any = {.sin_family = AF_INET, .sin_port = htons(ORDER_PORT)};
  bind(network, (struct sockaddr *)&any, sizeof any);
  return network;
}

static int open_power_button(void) {
  glob_t found;
  if (glob("/sys/bus/acpi/devices/LNXPWRBN:00/input/*/event*", 0, NULL, &found) != 0) return -1;
  char path[64];
  snprintf(path, sizeof path, "/dev/input%s", strrchr(found.gl_pathv[0], '/'));
  return open(path, O_RDONLY);
}

// After a boot the guest goes on behind its last record.
static long find_first_blank(int disk) {
  long low = 0, high = lseek(disk, 0, SEEK_END) / SECTOR;
  while (low < high) {
    long middle = (low + high) / 2;
    pread(disk, sector, SECTOR, middle * SECTOR);
    if (sector[0]) low = middle + 1;
    else high = middle;
  }
  return low;
}

// Returns whether the record is stored. records.ts reads this format.
static int store_and_acknowledge(int disk, int network, const char *name, const char *boot, long number) {
  memset(sector, 0, SECTOR);
  // A copy with old memory has the same boot id. The processor's clock makes its records differ.
  int length = sprintf(sector, "record %s %s %llx %ld;\n", name, boot, __builtin_ia32_rdtsc(), number);
  if (pwrite(disk, sector, SECTOR, number * SECTOR) != SECTOR) return 0;
  struct sockaddr_in all = {AF_INET, htons(ACKNOWLEDGEMENT_PORT), {INADDR_BROADCAST}};
  write(STDOUT_FILENO, sector, length);
  sendto(network, sector, length, MSG_DONTWAIT, (struct sockaddr *)&all, sizeof all);
  return 1;
}

// Waits for the time of the next record.
static int is_told_to_stop(int network, int button, const char *name) {
  struct pollfd events[] = {{network, POLLIN}, {button, POLLIN}};
  if (poll(events, 2, PAUSE_MS) <= 0) return 0;
  char order[64] = "";
  recv(network, order, sizeof order - 1, MSG_DONTWAIT);
  return events[1].revents || (!strncmp(order, "off ", 4) && !strcmp(order + 4, name));
}

int main(void) {
  const char *name = getenv("name");
  char boot[9] = "";
  mount("dev", "/dev", "devtmpfs", 0, NULL);
  mount("sys", "/sys", "sysfs", 0, NULL);
  mount("proc", "/proc", "proc", 0, NULL);
  read(open("/proc/sys/kernel/random/boot_id", O_RDONLY), boot, 8);
  load_drivers();
  int network = open_network(), button = open_power_button();
  int disk = open("/dev/vda", O_RDWR | O_DIRECT | O_DSYNC);
  long number = find_first_blank(disk);
  do {
    if (store_and_acknowledge(disk, network, name, boot, number)) number++;
    else perror("write");
  } while (!is_told_to_stop(network, button, name));
  reboot(RB_POWER_OFF);
}
