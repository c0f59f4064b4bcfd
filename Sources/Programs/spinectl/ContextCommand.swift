import ArgumentParser
import BackupRepository
import Cryptography
import FHIRTools
import Foundation
import OperatorTools
import RecordModel
import SpineClient

/// docs/reference/contexts.md. No verb here contacts a cluster.
struct ContextCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "context", abstract: "Save connection options under a name.",
        examples: ["spinectl context set prod --endpoints n1:2379,n2:2379,n3:2379"],
        subcommands: [ContextSetCommand.self, Use.self, List.self, Show.self, Delete.self])

    /// The context of a command with neither `--context` nor `--endpoints`.
    private static func active(in file: ContextFile) -> String? {
        ContextSelection.variable("SPINE_CONTEXT") ?? file.current
    }

    private struct Described: Encodable {
        var name: String
        var current: Bool
        var settings: [String: String] = [:]

        init(_ name: String, in file: ContextFile) throws {
            (self.name, current) = (name, name == ContextCommand.active(in: file))
            let context = try file.context(named: name)
            for field in ClusterContext.Field.allCases { settings[field.rawValue] = context[field] }
        }
    }

    static func show(_ name: String, in file: ContextFile, _ output: OutputOptions) throws {
        let described = try Described(name, in: file)
        let current = described.current ? "yes" : "no; run `spinectl context use \(name)`"
        let rows = ClusterContext.Field.allCases.compactMap { field in
            described.settings[field.rawValue].map { [field.rawValue, escaped($0)] }
        }
        try output.print(
            columns: [], rows: [["name", name], ["current", current]] + rows, json: described)
    }

    struct Use: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "use",
            abstract:
                "Select the context for commands that have neither --context nor --endpoints.",
            examples: ["spinectl context use prod"])

        @Argument var name: String?
        @Flag(help: "Leave no context current.") var none = false
        @OptionGroup var output: OutputOptions

        func validate() throws {
            guard (name == nil) == none else { throw ValidationError("give either NAME or --none") }
        }

        func run() async throws {
            try await reportingFailures {
                try ContextSelection.store.change { file in
                    if let name { _ = try file.context(named: name) }
                    file.current = name
                }
                if let other = ContextSelection.variable("SPINE_CONTEXT"), other != name {
                    complain("warning: SPINE_CONTEXT=\(escaped(other)) overrides this")
                }
                let done = name.map { "the current context is \($0)" } ?? "no context is current"
                try output.print(line: done, json: ["result": done])
            }
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "List the contexts.",
            examples: ["spinectl context list"])

        @OptionGroup var output: OutputOptions

        func run() async throws {
            try await reportingFailures {
                let file = try ContextSelection.store.load()
                let all = try file.contexts.keys.sorted().map { try Described($0, in: file) }
                try output.print(
                    columns: ["CURRENT", "NAME", "ENDPOINTS"],
                    rows: all.map {
                        let address = $0.settings["endpoints"] ?? $0.settings["fhir-url"] ?? ""
                        return [$0.current ? "*" : "", $0.name, escaped(address)]
                    }, json: all)
            }
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "show",
            abstract: "Show a context's options.",
            examples: ["spinectl context show prod"])

        @Argument(help: "(default: the current context)") var name: String?
        @OptionGroup var output: OutputOptions

        func run() async throws {
            try await reportingFailures {
                let file = try ContextSelection.store.load()
                guard let name = name ?? ContextCommand.active(in: file) else {
                    throw OperatorError("no context is current; run `spinectl context use NAME`")
                }
                try ContextCommand.show(name, in: file, output)
            }
        }
    }

    struct Delete: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete",
            abstract: "Delete a context, but not the files that it names.",
            examples: ["spinectl context delete prod"])

        @Argument var name: String
        @OptionGroup var output: OutputOptions

        func run() async throws {
            try await reportingFailures {
                var done = "deleted context \(name)"
                try ContextSelection.store.change { file in
                    _ = try file.context(named: name)
                    file.contexts[name] = nil
                    guard file.current == name else { return }
                    file.current = nil
                    done += "; no context is current"
                }
                try output.print(line: done, json: ["result": done])
            }
        }
    }
}

struct ContextSetCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Create or change a context.",
        discussion:
            "Options that are left out keep their values, and an empty value removes one. Only the paths of files are stored.",
        examples: [
            #"""
            spinectl context set prod --endpoints n1:2379,n2:2379,n3:2379 \
            --cacert ca.pem --credentials operator.login
            """#
        ]
    )

    @Argument var name: String
    @Option(help: "Comma-separated HOST:PORT.") var endpoints: String?
    @Option(help: "The default for --keyspace.") var keyspace: String?
    @Option(help: "PEM file of the servers' certificate authorities.") var cacert: String?
    @Option(help: "PEM file of the client certificate.") var cert: String?
    @Option(help: "PEM file of that certificate's key.") var key: String?
    @Option(help: "A file with one line, user:password.") var credentials: String?
    @Option(
        name: [.customLong("fhir-url"), .customLong("url")],
        help: "Comma-separated FHIR base URLs.")
    var fhirURL: String?
    @Option(help: "A file that holds a FHIR bearer token.") var tokenFile: String?
    @Option(help: "The cluster's backups: a directory or s3://BUCKET/PREFIX.") var repository:
        String?
    @Option(help: "A file of age identities. Keep it off the cluster's machines.") var identity:
        String?
    @Option(help: "The public key that signs the backups (ed25519:…), or a file of them.")
    var signer: String?
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard ContextFile.isValid(name: name) else { throw ValidationError(ContextFile.nameRule) }
        do {
            for endpoint in (endpoints ?? "").split(separator: ",") where !endpoint.contains("@") {
                _ = try SpineClient.address(of: String(endpoint))
            }
        } catch { throw ValidationError("\(error)") }
        if let fhirURL, !fhirURL.isEmpty, (try? Servers.bases(fhirURL)) == nil {
            throw ValidationError("--fhir-url takes base URLs such as https://HOST:PORT/fhir")
        }
        if let repository, !repository.isEmpty, !repository.contains("@") {
            do { _ = try RepositoryLocation(parsing: repository) } catch {
                throw ValidationError("--repository: \(error)")
            }
        }
        if let signer, !ClusterContext.Field.signer.isPath(signer), Signer(parsing: signer) == nil {
            throw ValidationError("--signer is ed25519: and 64 hexadecimal digits, or a file")
        }
        if let keyspace, !keyspace.isEmpty, KeyspaceID(name: keyspace) == nil {
            throw ValidationError("--keyspace is default, fhir, system, or \(KeyspaceID.nameRule)")
        }
    }

    func run() async throws {
        try await reportingFailures {
            let given: [(ClusterContext.Field, String?)] = [
                (.endpoints, endpoints.map(Self.withAbsoluteSockets)), (.keyspace, keyspace),
                (.cacert, cacert), (.cert, cert),
                (.key, key), (.credentials, credentials), (.fhirURL, fhirURL),
                (.tokenFile, tokenFile), (.repository, repository), (.identity, identity),
                (.signer, signer),
            ]
            let file = try ContextSelection.store.change { file in
                var context = file.contexts[name] ?? ClusterContext()
                for case (let field, let value?) in given {
                    context[field] =
                        field.isPath(value) && !value.isEmpty ? try Self.file(value, field) : value
                }
                if let problem = context.problem {
                    throw OperatorError("context \(name) was not stored: \(problem)")
                }
                file.contexts[name] = context
            }
            try ContextCommand.show(name, in: file, output)
        }
    }

    private static func withAbsoluteSockets(_ endpoints: String) -> String {
        endpoints.split(separator: ",").map { endpoint -> String in
            guard let scheme = ["unix://", "unixs://"].first(where: { endpoint.hasPrefix($0) })
            else { return String(endpoint) }
            return scheme + absolute(String(endpoint.dropFirst(scheme.count)))
        }.joined(separator: ",")
    }

    private static func file(_ path: String, _ field: ClusterContext.Field) throws -> String {
        // A repository may not exist yet.
        if field == .repository { return absolute(path) }
        let values = try? URL(filePath: absolute(path)).resolvingSymlinksInPath().resourceValues(
            forKeys: [.isRegularFileKey])
        // The value is not repeated: it could be the secret itself.
        guard values?.isRegularFile == true else {
            throw OperatorError("--\(field.rawValue) must name an existing regular file")
        }
        return absolute(path)
    }

    /// Symbolic links are kept, because rotation may point them elsewhere.
    private static func absolute(_ path: String) -> String {
        let full =
            path.hasPrefix("/") ? path : "\(FileManager.default.currentDirectoryPath)/\(path)"
        return "/" + full.split(separator: "/").filter { $0 != "." }.joined(separator: "/")
    }
}
