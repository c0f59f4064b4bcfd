import ArgumentParser
import FHIRTools
import Threading

struct FHIRCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "fhir",
        abstract: "Bring FHIR data in, take it out, and check it.",
        discussion: choosingAWayIn,
        examples: ["spinectl fhir import patients.ndjson"],
        groupedSubcommands: [
            CommandGroup(
                name: "Input",
                subcommands: [
                    FHIRImportCommand.self, FHIRLoadCommand.self, FHIRMigrateCommand.self,
                ]),
            CommandGroup(
                name: "Output", subcommands: [FHIRExportCommand.self, FHIRViewCommand.self]),
            CommandGroup(
                name: "Data quality",
                subcommands: [
                    FHIRValidateCommand.self, FHIRPackageCommand.self, FHIRReviewCommand.self,
                ]),
            CommandGroup(
                name: "Local token", subcommands: [FHIRKeygenCommand.self, FHIRTokenCommand.self]),
        ])

    static let choosingAWayIn = """
        Use `fhir import` to add files to a base that exists, also while it is in use. Use `fhir load` to fill a new \
        base from a large set of files, which is much faster. Use `fhir migrate` to take over from another FHIR \
        server, with every version of each resource. For keys and values, see `spinectl mirror --help`.
        """

    /// Runs blocking work on its own thread, and turns a failure into a line and an exit code.
    static func run(_ body: @escaping @Sendable () throws -> Void) async throws {
        do {
            try await withCheckedThrowingContinuation {
                (done: CheckedContinuation<Void, any Error>) in
                _ = DedicatedThread(name: "fhir") { done.resume(with: Result { try body() }) }
            }
        } catch let code as ExitCode {
            throw code
        } catch {
            complain(printable("\(error)"))
            throw ExitCode((error as? ToolError)?.isOutcomeUnknown == true ? 3 : 1)
        }
    }
}
