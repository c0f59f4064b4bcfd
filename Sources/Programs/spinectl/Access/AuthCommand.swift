import AccessModel
import ArgumentParser
import SpineClient
import SwiftProtobuf
import WireProtocol

/// docs/security.md.
struct AuthCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "auth", abstract: "Manage authentication and per-user limits.",
        examples: ["spinectl auth status"],
        subcommands: [
            Enable.self, Disable.self, Status.self, Token.self, Limit.self,
            RecordPolicyCommand.self,
        ])

    struct Enable: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "enable",
            abstract: "Require credentials on every API.",
            discussion: "A user root with the role root must exist.",
            examples: ["spinectl auth enable"])
        @OptionGroup var access: AccessOptions

        func run() async throws {
            // Afterwards this needs credentials. Its failure is the next call's to report.
            let encoded = try? await access.connection.run { try await $0.ownPolicy() }
            let before = encoded.flatMap { try? Policy(decoding: $0) }
            try await access.change(
                MethodPath.Auth.enable, Etcdserverpb_AuthEnableRequest(),
                done: "authentication is on")
            if before?.recordPolicy == false {
                complain(
                    "warning: the record policy is off, as it was before. To turn it on, run `spinectl auth record-policy on`"
                )
            }
        }
    }

    struct Disable: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "disable",
            abstract: "Open the cluster to every client, and stop auditing.",
            examples: ["spinectl auth disable --credentials root.login"])
        @OptionGroup var access: AccessOptions

        func run() async throws {
            try await access.change(
                MethodPath.Auth.disable, Etcdserverpb_AuthDisableRequest(),
                done: "authentication is off")
        }
    }

    struct Status: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "status",
            abstract: "Show whether authentication is on.",
            examples: ["spinectl auth status"])
        @OptionGroup var access: AccessOptions

        func run() async throws {
            try access.refuseKeyspace()
            try await access.connection.run { client in
                let isOn = try await client.isAuthenticationEnabled() ?? false
                try access.output.print(
                    line: "authentication is \(isOn ? "on" : "off")", json: ["enabled": isOn])
            }
        }
    }

    struct Token: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "token",
            abstract:
                "Log in and print a token for the Authorization header of the JSON gateway or FHIR.",
            examples: ["spinectl auth token --credentials dispensing.login"]
        )
        @OptionGroup var access: AccessOptions

        func run() async throws {
            try access.refuseKeyspace()
            let token = try await access.connection.run { try await $0.token() }
            try access.output.print(line: token, json: ["token": token])
        }
    }

    struct Limit: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "limit",
            abstract: "Set a user's limits on each member, or list them all.",
            discussion:
                "A limit that is left out, or is 0, is unlimited. Without any argument it lists the limits.",
            examples: ["spinectl auth limit dispensing --rate 5000 --watches 1000"]
        )
        @OptionGroup var access: AccessOptions

        @Argument(help: "A user, or jwt: and the subject of FHIR bearer tokens.")
        var user: String?
        @Flag(
            name: .customLong("default"),
            help: "Set the limits of everybody who has none of their own, root included.")
        var isDefault = false
        @Option(help: "Requests per second.")
        var rate: UInt64?
        @Option(help: "Open watchers and feeds.")
        var watches: UInt64?
        @Option(help: "Bytes of requests in flight.")
        var bytes: UInt64?
        @Flag(help: "Remove the limits, so that the default applies.")
        var remove = false

        private var hasLimits: Bool { rate != nil || watches != nil || bytes != nil }

        func validate() throws {
            if user == nil, !isDefault, !hasLimits, !remove { return }
            guard (user?.isEmpty == false) != isDefault else {
                throw ValidationError("name a user, or give --default")
            }
            guard hasLimits != remove else {
                throw ValidationError("give --rate, --watches or --bytes, or else --remove")
            }
        }

        private struct Row: Encodable {
            var user: String?
            var rate, watches, bytes: UInt64
        }

        func run() async throws {
            guard hasLimits || remove else { return try await list() }
            var request = Spine_V1_SetLimitsRequest()
            (request.actor, request.remove) = (user ?? "", remove)
            (request.requestsPerSecond, request.watches, request.bytesInFlight) = (
                rate ?? 0, watches ?? 0, bytes ?? 0
            )
            try await access.change(
                MethodPath.Access.setLimits, request, done: remove ? "limits removed" : "limits set"
            )
        }

        private func list() async throws {
            let rows = try await access.policy().limits.sorted { $0.key < $1.key }.map {
                name, limits in
                Row(
                    user: name.isEmpty ? nil : name, rate: limits.requestsPerSecond,
                    watches: limits.watches, bytes: limits.bytesInFlight)
            }
            try access.output.print(
                columns: ["USER", "RATE", "WATCHES", "BYTES"],
                rows: rows.map {
                    [escaped($0.user ?? "(default)")]
                        + [$0.rate, $0.watches, $0.bytes].map { $0 == 0 ? "-" : "\($0)" }
                },
                json: rows)
        }
    }
}
