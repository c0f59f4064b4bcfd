import Primitives
import RecordModel
import StoreAPI
import Testing

@testable import AdminAPI

@Suite struct SettingsTests {
    /// - Parameter flags: of the first voters of three.
    private func state(stored: String = "", _ flags: [String]) throws -> SettingsState {
        let voters = [NodeID(1), NodeID(2), NodeID(3)]
        var state = SettingsState(
            stored: try #require(ClusterSettings(parsing: stored)), members: voters, voters: voters)
        for (voter, text) in zip(voters, flags) {
            state.flags[voter] = ClusterSettings(parsing: text)
        }
        return state
    }

    @Test func onlyAMajorityStoresItsFlag() throws {
        let flag = "eps-base fhir-eps"
        #expect(try state([flag]).adoptions.isEmpty)
        #expect(try state([flag, flag]).adoptions[.epsBase] == "fhir-eps")
        #expect(try state([flag, "", ""]).adoptions[.epsBase] == "fhir")
        #expect(try state(["", ""]).adoptions[.encryption] == nil)
    }

    @Test func publishedFlagsNeverReplaceAStoredValue() throws {
        let moved = try state(
            stored: "eps-base fhir\nencryption on", ["eps-base fhir-b", "eps-base fhir-b", ""])
        #expect(moved.adoptions[.epsBase] == nil)
        #expect(moved.disagrees("fhir-b", on: .epsBase) && moved.disagrees("off", on: .encryption))
        let backup = moved.forBackup(own: ClusterSettings())
        #expect(backup[.epsBase] == "fhir-b" && backup.isEncrypted)
    }

    @Test func onlyANewClusterProposesLondon() throws {
        var cluster = try state([])
        func zone(_ flags: String = "") throws -> String {
            cluster.accepted(try #require(ClusterSettings(parsing: flags)), of: NodeID(1))[
                .timeZone]
        }
        #expect(try zone() == "UTC")
        cluster.revisions[ClusterSettings.newKey] = Revision(2)
        #expect(try zone() == "Europe/London" && zone("fhir-time-zone UTC") == "UTC")
    }

    @Test func aBaseFlagCountsOnlyIfItAlreadyOverrodeTheStoredValue() throws {
        let flags = try #require(ClusterSettings(parsing: "scr-base fhir-b"))
        for (published, revision, expected) in [
            ("", 9, "fhir"), ("scr-base fhir-b", 3, "fhir"), ("scr-base fhir-b", 9, "fhir-b"),
        ] {
            var cluster = try state(stored: "scr-base fhir", [published])
            cluster.revisions = [
                ClusterSettings.Name.scrBase.key: Revision(5),
                SettingsState.flagsKey(of: NodeID(1)): Revision(Int64(revision)),
            ]
            #expect(
                cluster.value(of: .scrBase, with: cluster.accepted(flags, of: NodeID(1)))
                    == expected)
        }
    }

    @Test func acceptedTextSurvivesARoundTrip() {
        let words = [
            "eps-base ", "fhir-base-url ", "not-restored ", "fhir-origin ", "people.2", "fhir",
            "\n", "\n", " ", "é", "\r",
        ]
        var (random, accepted) = (SeededGenerator(seed: 57), 0)
        for _ in 0..<2_000 {
            let text = (0..<4).map { _ in words[Int(random.next() % UInt64(words.count))] }.joined()
            guard let settings = ClusterSettings(parsing: text) else { continue }
            accepted += 1
            #expect(ClusterSettings(parsing: settings.text) == settings)
        }
        #expect(accepted > 10)
        #expect(ClusterSettings(parsing: "a-later-setting on") == nil)
    }
}
