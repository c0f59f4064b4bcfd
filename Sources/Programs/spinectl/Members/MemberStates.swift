import ArgumentParser
import SpineClient
import WireProtocol

/// What the maintenance verbs share: finding members by name, and describing them.
extension SpineClient {
    func requireMemberStates() async throws -> Spine_V1_MembersResponse {
        guard let states = try await memberStates() else {
            throw refusal("the endpoint is not a Spine member; check --endpoints")
        }
        return states
    }
}

extension Spine_V1_MembersResponse {
    var staying: [Spine_V1_MemberState] { members.filter { $0.role != .leaving } }

    /// - Parameter word: a name, or an ID in hexadecimal.
    func member(_ word: String) throws -> Spine_V1_MemberState {
        let found = staying.filter {
            !word.isEmpty && $0.name == word || $0.id == UInt64(word, radix: 16)
        }
        if found.count == 1 { return found[0] }
        guard found.isEmpty else {
            throw refusal("\(escaped(word)) matches \(found.labels): give the ID")
        }
        throw refusal(
            "no member has the name or ID \(escaped(word)); the members are \(staying.labels)")
    }
}

extension Spine_V1_MemberState {
    var label: String { name.isEmpty ? hexadecimal(id) : "\(escaped(name)) (\(hexadecimal(id)))" }
}

extension [Spine_V1_MemberState] {
    var labels: String { map(\.label).joined(separator: ", ") }
}

struct DryRunOption: ParsableArguments {
    @Flag(help: "Check the change and print its steps, without making it.")
    var dryRun = false

    var heading: [String] {
        [dryRun ? "Dry run: the change is possible now, and was not made." : "OK"]
    }
}
