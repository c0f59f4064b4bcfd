import ArgumentParser
import Cryptography
import Foundation
import Primitives
import SpineClient
import SwiftProtobuf
import WireProtocol

/// RPCs: `Access/GetSigners` and `Access/RotateSigners` (docs/operations/rotate.md).
struct SignerCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "signer", abstract: "Manage the keys that sign backups and the audit log.",
        examples: ["spinectl signer list"], subcommands: [List.self, Rotate.self])

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "List the current and the replaced public keys.",
            examples: ["spinectl signer list"])
        @OptionGroup var access: AccessOptions

        func run() async throws {
            try access.refuseKeyspace()
            try await access.connection.run { try show(try await rows(of: $0), access.output) }
        }
    }

    struct Rotate: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "rotate",
            abstract: "Replace signing keys, and print the new signers.",
            discussion: "A new backup key starts a full recovery point.",
            examples: ["spinectl signer rotate", "spinectl signer rotate audit"])
        @OptionGroup var access: AccessOptions

        enum Key: String, ExpressibleByArgument, CaseIterable { case backup, audit }

        @Argument(help: "backup or audit. (default: both)") var key: Key?

        func run() async throws {
            try access.refuseKeyspace()
            let names: [String] = (key.map { [$0] } ?? Key.allCases).map(\.rawValue)
            try await access.connection.run { client in
                try await client.changeAccess(
                    MethodPath.Access.rotateSigners,
                    Spine_V1_RotateSignersRequest.with { $0.names = names })
                let current = try await rows(of: client).filter {
                    $0.replaced == nil && names.contains($0.key)
                }
                try show(current, access.output)
                for name in names where !current.contains(where: { $0.key == name }) {
                    complain("there is no \(name) key yet; it is made at its first use")
                }
                if !current.isEmpty {
                    complain("add each new signer to your offline copy, and keep the old ones")
                }
            }
        }
    }

    private struct Row: Encodable {
        var key, signer, state: String
        var replaced: UTCTime?
    }

    private static func rows(of client: SpineClient) async throws -> [Row] {
        try await client.readAccess(
            MethodPath.Access.getSigners, Spine_V1_AccessRequest(), Spine_V1_Signers.self
        ).keys.flatMap { key -> [Row] in
            try KeySuccession(decoding: Bytes(key.succession)).steps.map {
                Row(key: key.name, signer: "\($0.old)", state: "replaced", replaced: $0.time)
            }
                + [
                    Row(
                        key: key.name, signer: key.signer,
                        state: key.exposed ? "exposed" : "current")
                ]
        }
    }

    private static func show(_ rows: [Row], _ output: OutputOptions) throws {
        try output.print(
            columns: ["KEY", "SIGNER", "STATE", "REPLACED"],
            rows: rows.map { [$0.key, $0.signer, $0.state, $0.replaced?.description ?? "-"] },
            json: rows)
    }
}
