// A guest without an operating system, for machines that are emulated themselves. Linux would need minutes to boot there.

// It writes the records of test/lab/guests/image/init.c through the BIOS, one a second. It has no network, so its console
// acknowledges them. QEMU loads it like Linux (Documentation/arch/x86/boot.rst). Kernel argument: name=NAME.

asm(".section .head, \"ax\"\n"
    ".org 0x1f1; .byte 15\n" // sectors that are loaded for the real mode
    ".org 0x1fe; .word 0xaa55\n"
    "jmp 1f; .ascii \"HdrS\"; .word 0x203\n"
    ".org 0x211; .byte 1\n" // then this file is at 0x10000, and the arguments are at 0x20000
    ".org 0x22c; .long 0x37ffffff\n"
    "1: ljmp $0x1000, $2f\n"
    "2: movzwl %sp, %esp; cld; sti\n"
    "pushw %ds; pushw $0x2000; popw %ds; xor %si, %si; mov $arguments, %di; mov $255, %cx; rep movsb; popw %ds\n"
    "calll main\n"
    ".text");

enum { SECTOR = 512, MAX_RECORDS = 32768, READ = 0x4200, WRITE = 0x4300, CONSOLE = 0x3f8, PAUSE_TICKS = 18 };

char arguments[256];
static char sector[SECTOR], *end;

// Returns whether the BIOS has read or written the sector. QEMU writes through, because the BIOS cannot flush.
static int transfer(short function, unsigned number) {
  struct { short size, count, offset, segment; long long first; } request = {16, 1, (int)sector, 0x1000, number};
  char hasFailed;
  asm volatile("int $0x13" : "=@ccc"(hasFailed), "+a"(function) : "d"(0x80), "S"(&request) : "memory");
  return !hasFailed;
}

static void append_word(const char *word, char after) {
  while (*word > ' ') *end++ = *word++;
  *end++ = after;
}

static void append_digits(unsigned number, unsigned base) {
  if (number >= base) append_digits(number / base, base);
  *end++ = "0123456789abcdef"[number % base];
}

static void append_number(unsigned number, unsigned base, char after) {
  append_digits(number, base);
  *end++ = after;
}

static const char *find_name(void) {
  const char *word = arguments;
  while (*word && !(word[0] == 'n' && word[4] == '=')) word++;
  return word + 5;
}

static unsigned find_first_blank(void) {
  unsigned low = 0, high = MAX_RECORDS;
  while (low < high) {
    unsigned middle = (low + high) / 2;
    if (!transfer(READ, middle)) continue;
    if (sector[0]) low = middle + 1;
    else high = middle;
  }
  return low;
}

void main(void) {
  unsigned boot = __builtin_ia32_rdtsc(), number = find_first_blank();
  for (;;) {
    end = sector;
    append_word("record", ' ');
    append_word(find_name(), ' ');
    append_number(boot, 16, ' ');
    append_number(__builtin_ia32_rdtsc(), 16, ' ');
    append_number(number, 10, ';');
    *end++ = '\n';
    if (transfer(WRITE, number)) {
      for (char *letter = sector; letter < end; letter++) asm volatile("outb %0, %w1" : : "a"(*letter), "d"(CONSOLE));
      number++;
    }
    // The BIOS's own wait would take a thousand interrupts a second.
    for (int tick = 0; tick < PAUSE_TICKS; tick++) asm volatile("sti; hlt");
  }
}
