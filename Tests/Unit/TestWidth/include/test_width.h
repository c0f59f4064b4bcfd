// Every unit test target links this, to limit how many test cases run at once.
//
// swift-testing starts all of them together, on a pool that has one thread for each core. A test that computes keeps its
// thread, so a test with a time limit could wait minutes for one. With as many tests as threads, each finds one free.
// A test must therefore not keep several threads busy for long.

/// The limit: SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH if that was set, or else the number of usable cores.
int test_width(void);
