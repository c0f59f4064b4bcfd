import AccessModel
import ArgumentParser
import BackupRepository
import Cryptography
import Foundation
import Primitives
import SpineClient
import SwiftProtobuf
import WireProtocol
import RecoveryUndo

/// The two-person rule (docs/operations/audit.md).
struct ApprovalCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "approval",
        abstract: "Manage the two-person rule and its approvals.",
        examples: ["spinectl approval status"],
        subcommands: [
            Enrol.self, Remove.self, Enable.self, Disable.self, Status.self, Show.self, Sign.self,
            Submit.self,
        ])

    /// Shows the text, and at a terminal asks first.
    static func sign(
        _ request: ApprovalRequest, shownAs text: String, with key: SigningKey, validSeconds: Int64
    ) throws -> String {
        let asks = isatty(STDIN_FILENO) == 1
        let isShown = StandardStreams.writeError(text + (asks ? "Approve? [y/N] " : ""))
        guard !asks || isShown && ["y", "yes"].contains(readLine()?.lowercased()) else {
            throw ExitCode(1)
        }
        let expiry = UTCTime.now.adding(seconds: validSeconds)
        return Base64.url.encode(try Approval(of: request, until: expiry, signedWith: key).encoded)
    }

    struct Enrol: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "enrol",
            abstract: "Add or replace an approver's public key.",
            examples: ["spinectl approval enrol duty-manager approver.pub"], aliases: ["enroll"])
        @OptionGroup var access: AccessOptions
        @Argument(
            help:
                "Use the approver's user name, if they have one: nobody can approve their own request."
        )
        var name: String
        @Argument(
            help: "ed25519:… or a file with the public key, as `openssl pkey -pubout` writes it.")
        var publicKey: String

        func run() async throws {
            try await reportingFailures {
                let keys =
                    try Signer(parsing: publicKey).map { [$0] }
                    ?? readFile(publicKey, for: "the public key") { file in
                        guard (try? SigningKey.parse(file: file)) == nil else {
                            throw ValidationError(
                                "\(publicKey) is a private key; give the output of `openssl pkey -pubout -in \(publicKey)`"
                            )
                        }
                        return try Signer.parse(file: file)
                    }
                guard keys.count == 1 else {
                    throw ValidationError(
                        "\(publicKey) holds \(keys.count) keys; an approver has one")
                }
                try await access.change(
                    MethodPath.Access.setApprover,
                    Spine_V1_SetApproverRequest.with {
                        ($0.name, $0.publicKey) = (name, "\(keys[0])")
                    },
                    done: "approver \(escaped(name)) enrolled")
            }
        }
    }

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove",
            abstract: "Remove an approver and void their unused approvals.",
            examples: ["spinectl approval remove duty-manager"])
        @OptionGroup var access: AccessOptions
        @Argument var name: String

        func run() async throws {
            try await access.change(
                MethodPath.Access.setApprover, Spine_V1_SetApproverRequest.with { $0.name = name },
                done: "approver \(escaped(name)) removed")
        }
    }

    struct Enable: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "enable",
            abstract: "Turn the two-person rule on.",
            examples: ["spinectl approval enable"])
        @OptionGroup var access: AccessOptions

        func run() async throws {
            try await access.change(
                MethodPath.Access.setTwoPersonRule,
                Spine_V1_SetTwoPersonRuleRequest.with { $0.enabled = true },
                done: "the two-person rule is on")
            if (try? await access.policy())?.twoPerson.approvers.count == 1 {
                complain(
                    "warning: there is only one approver; if that key is lost, only a restore ends the rule"
                )
            }
        }
    }

    struct Disable: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "disable",
            abstract: "Turn the two-person rule off. This needs an approval.",
            examples: ["spinectl approval disable"])
        @OptionGroup var access: AccessOptions

        func run() async throws {
            try await access.change(
                MethodPath.Access.setTwoPersonRule, Spine_V1_SetTwoPersonRuleRequest(),
                done: "the two-person rule is off")
        }
    }

    struct Status: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "status",
            abstract: "Show whether the rule is on, and list the approvers.",
            examples: ["spinectl approval status"])
        @OptionGroup var access: AccessOptions

        private struct Report: Encodable {
            var enabled: Bool
            var approvers: [String: String]
        }

        func run() async throws {
            let rule = try await access.policy().twoPerson
            try access.output.print(
                columns: [],
                rows: [["the two-person rule is \(rule.isEnabled ? "on" : "off")"]]
                    + rule.approvers.sorted { $0.key < $1.key }.map {
                        [escaped($0.key), $0.value]
                    },
                json: Report(enabled: rule.isEnabled, approvers: rule.approvers))
        }
    }

    struct Request: ParsableArguments {
        @Argument(help: "The text from the error of the refused command.") var request: String

        func decoded() throws -> ApprovalRequest {
            guard let bytes = Base64.url.decode(leniently: request),
                let decoded = try? ApprovalRequest(decoding: bytes)
            else {
                throw ValidationError(
                    "the request is incomplete or damaged; copy all of it from the error")
            }
            return decoded
        }

        func text() throws -> String {
            let request = try decoded()
            return [
                ("cluster", hexadecimal(request.cluster)), ("requested by", request.actor),
                ("operation", request.operation),
                ("keyspace", request.keyspace),
                ("arguments", request.summary.isEmpty ? "none" : request.summary),
            ].map { "\($0): \(escaped($1))\n" }.joined()
        }
    }

    struct Show: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "show",
            abstract: "Show what a request would do, without a cluster.",
            examples: ["spinectl approval show \"$REQUEST\""])
        @OptionGroup var request: Request

        func run() throws { print(try request.text(), terminator: "") }
    }

    struct Sign: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "sign",
            abstract: "Sign a request offline and print the approval.",
            discussion: "At a terminal it shows the request and asks first.",
            examples: ["spinectl approval sign --signing-key approver.pem \"$REQUEST\""])
        @OptionGroup var request: Request
        @Option(
            help: ArgumentHelp(
                "The approver's key, from `openssl genpkey -algorithm ed25519`.", valueName: "file")
        )
        var signingKey: String
        @Option(help: "How long the approval is valid, up to 24h. (default: 15m)")
        var validFor: TimeSpan?

        func validate() throws {
            guard 1...Approval.validSecondsMax ~= validFor?.seconds ?? 1 else {
                throw ValidationError("--valid-for is from 1s to 24h")
            }
        }

        func run() async throws {
            try await reportingFailures {
                let key = try readFile(signingKey, for: "--signing-key") {
                    try SigningKey.parse(file: $0)
                }
                print(
                    try ApprovalCommand.sign(
                        try request.decoded(), shownAs: try request.text(), with: key,
                        validSeconds: validFor?.seconds ?? 900))
            }
        }
    }

    struct Submit: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "submit",
            abstract: "Submit a signed approval to the cluster.",
            discussion: "Then repeat the refused command.",
            examples: ["spinectl approval submit \"$APPROVAL\""])
        @OptionGroup var access: AccessOptions
        @Argument(help: "The text that `approval sign` printed.") var approval: String

        func run() async throws {
            if let bytes = Base64.url.decode(leniently: approval),
                (try? ApprovalRequest(decoding: bytes)) != nil
            {
                throw ValidationError(
                    "this is a request; an approver must first sign it (spinectl approval sign)")
            }
            guard let bytes = Base64.url.decode(leniently: approval),
                (try? Approval(decoding: bytes)) != nil
            else {
                throw ValidationError(
                    "the approval is incomplete or damaged; copy all that `approval sign` printed")
            }
            try await access.change(
                MethodPath.Access.submitApproval,
                Spine_V1_SubmitApprovalRequest.with { $0.approval = Data(bytes) },
                done: "approval stored; the requester can now repeat the command once")
        }
    }
}
