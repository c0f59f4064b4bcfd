import Glibc

/// A child process shares the descriptor until it has started, so closing alone may leave a `flock` in place.
func unlockAndClose(_ descriptor: Int32) {
    flock(descriptor, LOCK_UN)
    close(descriptor)
}
