import ArgumentParser
import Foundation
import PrescriptionKit
import SpineClient

@main
struct Prescriptions: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "An example service on SpineClient. It is not an EPS implementation.",
        discussion: """
            Exit status: 0 success, 1 refused or not found, 2 invalid file, 3 cluster error, \
            64 invalid arguments.
            """,
        subcommands: [Send.self, Show.self, List.self])
}

extension ExitCode {
    static let refused = ExitCode(1)
    static let invalidFile = ExitCode(2)
    static let clusterError = ExitCode(3)
}

struct Connection: ParsableArguments {
    @Option(help: "The cluster's members, as HOST:PORT,…")
    var endpoints = "127.0.0.1:2379"
    @Option(help: "The keyspace that holds the prescriptions.")
    var keyspace = "default"

    func withService(_ body: (PrescriptionService) async throws -> Void) async throws {
        let client = try makeClient()
        var (service, failure): (PrescriptionService?, (any Error)?) = (nil, nil)
        do {
            let opened = try await PrescriptionService(client: client)
            service = opened
            try await body(opened)
        } catch let code as ExitCode {
            failure = code
        } catch {
            report("\(error)")
            failure = ExitCode.clusterError
        }
        await service?.close()
        await client.close()
        if let failure { throw failure }
    }

    private func makeClient() throws -> SpineClient {
        do {
            var settings = SpineClient.Settings()
            settings.timeout = .seconds(30)
            settings.credentials = try .fromEnvironment()
            return try SpineClient(
                endpoints: endpoints.split(separator: ",").map(String.init), keyspace: keyspace,
                settings: settings)
        } catch {
            throw ValidationError("\(error)")
        }
    }
}

extension Prescription {
    var summary: String { status.rawValue + (holder.map { " (\($0))" } ?? "") }
}

/// Unbuffered, so that a reader of a pipe sees each result as soon as it is known.
func output(_ line: String) throws {
    try FileHandle.standardOutput.write(contentsOf: Data("\(line)\n".utf8))
}

func report(_ problem: String) {
    try? FileHandle.standardError.write(contentsOf: Data("prescriptions: \(problem)\n".utf8))
}
