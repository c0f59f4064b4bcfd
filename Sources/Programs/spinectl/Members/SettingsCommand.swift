import ArgumentParser
import Cryptography
import Foundation
import SpineClient
import StoreAPI
import WireProtocol

/// The settings that decide what stored data means: docs/reference/settings.md.
struct SettingsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "settings",
        abstract: "Show and change the settings that backups carry.",
        examples: ["spinectl settings list"],
        subcommands: [SettingsListCommand.self, SettingsSetCommand.self],
        defaultSubcommand: SettingsListCommand.self)

    private struct Report: Encodable {
        struct Disagreement: Encodable { var member, value: String }

        struct Setting: Encodable {
            var name, value: String
            var stored: Bool
            var disagreements: [Disagreement]
        }

        var settings: [Setting]
        var notRestored: [String]
    }

    static func print(_ response: Spine_V1_SettingsResponse, _ output: OutputOptions) throws {
        let settings: [Report.Setting] = response.settings.map {
            Report.Setting(
                name: $0.name, value: $0.value, stored: $0.stored,
                disagreements: $0.disagreements.map {
                    Report.Disagreement(member: $0.member, value: $0.value)
                })
        }
        var rows: [[String]] = settings.map {
            [
                $0.name,
                ClusterSettings.Name(rawValue: $0.name)?.abbreviating($0.value) ?? $0.value,
                $0.disagreements.map { "\($0.member) (\($0.value))" }.joined(separator: ", "),
            ]
        }
        if !response.notRestored.isEmpty {
            rows.append(["not restored: \(response.notRestored.joined(separator: ", "))"])
        }
        try output.print(
            columns: ["SETTING", "VALUE", "MEMBERS THAT DISAGREE"], rows: rows,
            json: Report(settings: settings, notRestored: response.notRestored), inSnakeCase: true)
    }
}

/// RPC: `spine.v1.Settings/Get`.
struct SettingsListCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "Show the settings, and the members whose flags override them.",
        examples: ["spinectl settings list"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.runOnCluster {
            try SettingsCommand.print(try await $0.clusterSettings(), output)
        }
    }
}

/// RPC: `spine.v1.Settings/Set`.
struct SettingsSetCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "set",
        abstract: "Change a setting on every member that has no flag for it.",
        examples: [
            "spinectl settings set eps-base fhir-eps",
            "spinectl settings set eps-authorities authorities.pem",
        ])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    @Argument(help: "A name that `spinectl settings list` shows.")
    var name: String

    @Argument(
        help: "The new value (docs/reference/settings.md). For eps-authorities, a PEM or DER file.")
    var value: String

    @Flag(help: "For document-bucket: accept a new bucket that lacks the old one's documents.")
    var force = false

    /// Only the file's certificates are sent, never a key beside them.
    private func authorities() throws -> String {
        let limit = 1 << 20
        guard let file = try? FileHandle(forReadingAtPath: value)?.read(upToCount: limit + 1),
            file.count <= limit
        else { throw ValidationError("\(value) is not a readable file of 1 byte to 1 MiB") }
        do { return try TrustedAuthorities.text(ofFile: [UInt8](file)) } catch {
            throw ValidationError("\(value): \(error)")
        }
    }

    private func warnOfDroppedRules(of before: String) {
        func rules(_ list: String) -> [Substring] { list.split { $0 == "," || $0.isWhitespace } }
        let kept = rules(value)
        guard !kept.contains("all"), !rules(before).allSatisfy(kept.contains) else { return }
        complain(
            "warning: this replaced the list '\(before)'. The rules that it leaves out now only warn; to keep them, name them too"
        )
    }

    func run() async throws {
        let isTrust = name == ClusterSettings.Name.epsAuthorities.rawValue
        let value = isTrust && !value.isEmpty ? try authorities() : value
        try await connection.runOnCluster { client in
            let before = try await client.clusterSettings().settings.first { $0.name == name }?
                .value
            try SettingsCommand.print(
                try await client.setClusterSetting(name, to: value, force: force), output)
            if force {
                complain(
                    "warning: documents that the new bucket lacks cannot be read until `spinectl documents repair` has restored them"
                )
            }
            if let risk = ClusterSettings.Name(rawValue: name)?.risk(of: value) {
                complain("warning: \(name) \(risk)")
            }
            if isTrust, let before, before != value {
                if value.isEmpty {
                    complain(
                        "warning: EPS now refuses every order and release, except in a sandbox")
                } else if before.isEmpty {
                    complain(
                        "an open order whose signature does not verify cannot be released, and goes on its prescriber's list of exceptions. See eps-signatures-from"
                    )
                } else if !Set(before.split(separator: ",")).isSubset(
                    of: value.split(separator: ","))
                {
                    complain(
                        "warning: an authority was removed. Prescriptions that depend on it can no longer be released"
                    )
                }
            }
            if name == ClusterSettings.Name.epsRefuse.rawValue {
                warnOfDroppedRules(of: before ?? "")
            }
        }
    }
}
