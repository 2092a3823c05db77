/* The image of bios-guest.c: its header, and then everything else, in one segment. */
SECTIONS { .all 0 : { *(.head) *(.text*) *(.rodata*) *(.data*) *(.bss*) } }
