import ArgumentParser
import Foundation
import SpineClient

/// RPC: `etcdserverpb.KV/Put`, or `spine.v1.Records/Write` for terms. Prints the revision that the put made.
struct PutCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "put", abstract: "Write a value to a key.",
        discussion: "A record that has index terms needs --term or --remove-terms.",
        examples: [
            "spinectl put allergy/9990000018 penicillin",
            "spinectl put allergy/9990000018 latex --term nhs=9990000018",
            "spinectl put workers/1 ready --lease 694d77aa9e38260f",
        ])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Flag(help: "Print the previous value.")
    var prevKv = false
    @Option(
        help: ArgumentHelp(
            "Attach the key to this lease, by its hexadecimal ID from `lease grant`.",
            valueName: "id"))
    var lease: LeaseArgument?
    @Option(
        help: ArgumentHelp(
            "An index term. Repeat it for each term that the record is to have.",
            valueName: "name=value"))
    var term: [String] = []
    @Flag(help: "Remove the record's index terms, so that no query finds it.")
    var removeTerms = false
    @Argument(help: "The key.")
    var key: String
    @Argument(help: "The value; \"-\" reads standard input to its end.")
    var value: String

    private struct Answer: Encodable {
        var revision: Int64
        var previous: KeyValueOutput?
    }

    private var statesTerms: Bool { removeTerms || !term.isEmpty }

    func validate() throws {
        guard !removeTerms || term.isEmpty else {
            throw ValidationError("give only one of --term and --remove-terms")
        }
        guard !statesTerms || lease == nil && !prevKv else {
            throw ValidationError("--lease and --prev-kv do not work with --term or --remove-terms")
        }
        _ = try terms()
    }

    private func terms() throws -> [SpineTerm] {
        try term.map { text in
            let bytes = Array(text.utf8)
            guard let sign = bytes.firstIndex(of: UInt8(ascii: "=")), sign > 0 else {
                throw ValidationError("--term \(text): write it as NAME=VALUE")
            }
            return SpineTerm(name: Array(bytes[..<sign]), value: Array(bytes[(sign + 1)...]))
        }
    }

    /// Keeps the record's content type, for which there is no option.
    private func writeRecord(_ bytes: [UInt8], with client: SpineClient) async throws -> Int64 {
        let (key, session) = (Array(key.utf8), try await client.openSession())
        let write = SpineWrite.put(
            key, bytes, contentType: try await client.record(key)?.contentType ?? "",
            terms: try terms())
        let outcome = try await session.write([write.removingTerms()])
        await session.close()
        guard case .written(let revision, _) = outcome else {
            throw SpineError(
                code: .protocolViolation, message: "a write without conditions had a conflict")
        }
        return revision
    }

    func run() async throws {
        let bytes =
            value == "-"
            ? [UInt8](FileHandle.standardInput.readDataToEndOfFile()) : Array(value.utf8)
        try await connection.run { client in
            if statesTerms {
                let revision = try await writeRecord(bytes, with: client)
                return try output.print(
                    columns: [], rows: [["OK", "revision \(revision)"]],
                    json: Answer(revision: revision))
            }
            let result =
                if let lease {
                    try await client.putLeased(
                        Array(key.utf8), bytes, leaseID: lease.value, returningPrevious: prevKv)
                } else {
                    try await client.put(Array(key.utf8), bytes, returningPrevious: prevKv)
                }
            var rows = [["OK", "revision \(result.revision)"]]
            if let previous = result.previous {
                rows.append(["previous", display(previous.value)])
            }
            try output.print(
                columns: [], rows: rows,
                json: Answer(
                    revision: result.revision,
                    previous: result.previous.map(KeyValueOutput.init)))
        }
    }
}
