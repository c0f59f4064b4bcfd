#if DEBUG
    /// Lets a test count the documents that a request parses.
    package enum ParseObserver {
        @TaskLocal package static var current: (@Sendable (JSONValue) -> Void)?
    }
#endif
