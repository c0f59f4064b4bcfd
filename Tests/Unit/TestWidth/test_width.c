#define _GNU_SOURCE
#include "test_width.h"

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>

static const char variable[] = "SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH";

int test_width(void) {
    const char *text = getenv(variable);
    if (text != NULL && atoi(text) > 0) return atoi(text);
    cpu_set_t cores;
    return sched_getaffinity(0, sizeof cores, &cores) == 0 ? CPU_COUNT(&cores) : 1;
}

// swift-testing reads the variable before it runs any code of the tests, and a manifest cannot set it.
__attribute__((constructor)) static void limit_width(void) {
    char text[16];
    snprintf(text, sizeof text, "%d", test_width());
    if (setenv(variable, text, 1) != 0) perror("failed to limit the number of tests that run at once");
}
