import ArgumentParser
import SpineClient
import SwiftProtobuf
import WireProtocol

/// docs/reference/record-policy.md.
struct RecordPolicyCommand: AsyncParsableCommand {
    enum Setting: String, CaseIterable, ExpressibleByArgument { case on, off }

    static let configuration = CommandConfiguration(
        commandName: "record-policy",
        abstract: "Show or set whether the record policy is enforced.",
        discussion:
            "It is on unless it has been turned off. While it is off, members count the requests that it would refuse or redact, and `spinectl doctor` shows the counts. A change needs the role root. The two-person rule covers turning it off.",
        examples: ["spinectl auth record-policy", "spinectl auth record-policy on"])
    @OptionGroup var access: AccessOptions

    @Argument(help: "The new setting. Without it, the command shows the current one.")
    var setting: Setting?

    func run() async throws {
        if let setting {
            return try await access.change(
                MethodPath.Access.setRecordPolicy,
                Spine_V1_SetRecordPolicyRequest.with { $0.enabled = setting == .on },
                done: "the record policy is \(setting)")
        }
        try access.refuseKeyspace()
        let isOn = try await access.connection.run { try await $0.enforcesRecordPolicy() }
        try access.output.print(
            line: "the record policy is \(isOn ? "on" : "off")", json: ["enabled": isOn])
    }
}
