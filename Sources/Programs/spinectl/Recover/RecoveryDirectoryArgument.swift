import ArgumentParser
import RecoveryUndo

/// The directory that every `recover` verb takes.
struct RecoveryDirectoryArgument: ParsableArguments {
    /// `complain` writes here too.
    @TaskLocal static var log: RecoveryLog?

    @Argument(help: ArgumentHelp("The directory of this recovery.", valueName: "dir"))
    var path: String

    var directory: RecoveryDirectory { RecoveryDirectory(path) }

    func validate() throws {
        guard !path.isEmpty else { throw ValidationError("the directory's name is empty") }
    }

    /// Keeps other processes out until `body` ends, and copies its messages to the log.
    func exclusively(_ body: () async throws -> Void) async throws {
        try await Self.$log.withValue(try directory.lock()) { try await reportingFailures(body) }
    }
}
