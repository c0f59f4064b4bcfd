import Foundation
import JSON
import NHSRecords
import Testing

/// Keeps copies of a base while its records are refiled, merged, unmerged, restricted, deleted and expunged. Each copy
/// must equal a fresh search by the same caller. No follower may have to start again.
///
/// `SPINE_COPIES=FIRST-LAST` chooses the seeds, and makes more followers copy shared resources, which is slow.
@Suite struct CopyTests {
    private static let (first, second) = (CopiedBase.numbers[0], CopiedBase.numbers[1])
    private static let rounds = 8

    private static let chosen: [Int] = (ProcessInfo.processInfo.environment["SPINE_COPIES"] ?? "")
        .split(separator: "-").compactMap { Int($0) }

    private static func seeds(for layout: CopiedBase.Layout) -> [Int] {
        guard chosen.count != 2 else { return Array(chosen[0]...chosen[1]) }
        return [3 + (CopiedBase.Layout.allCases.firstIndex(of: layout) ?? 0)]
    }

    /// The record policy redacts for the nurse, and the scopes confine the app.
    private static func callers(_ base: CopiedBase) -> (
        admin: FHIRClient, nurse: FHIRClient, app: FHIRClient
    ) {
        (
            base.admin, base.admin.with("user/*.rs user/Subscription.cru", actor: "nurse"),
            base.admin.with("patient/*.rs user/Subscription.cru", patient: second)
        )
    }

    @Test(arguments: CopiedBase.Layout.allCases)
    func incrementalExportsKeepACopyRight(layout: CopiedBase.Layout) async throws {
        for seed in Self.seeds(for: layout) {
            try await CopiedBase.run(layout, seed: seed) {
                try await followExports(&$0, seed: seed)
            }
        }
    }

    private func followExports(_ base: inout CopiedBase, seed: Int) async throws {
        let (admin, nurse, app) = Self.callers(base)
        let (allergies, url) = ("AllergyIntolerance", base.url)
        let filed = "_type=\(allergies),DocumentReference,Patient,RelatedPerson"
        let all = filed + ",Binary,Practitioner"
        let types = Self.chosen.isEmpty ? filed : all
        let byNumber = "\(allergies)?patient.identifier=\(CopiedBase.system)|\(Self.first)"
        func filtered(_ search: String) -> String {
            "$export?_type=\(search.prefix { $0 != "?" })&_typeFilter="
                + search.replacing("?", with: "%3F")
        }
        // Without a search, the Group's members are searched.
        let plans: [(client: FHIRClient, export: String, search: String?)] = [
            (admin, "Group/g/$export?\(all)", nil), (nurse, "Group/g/$export?\(types)", nil),
            (nurse, "$export?\(all)", "RelatedPerson"),
            (admin, "Patient/$export?\(types)", allergies),
            (app, "$export?\(types)", allergies),
            (admin, filtered("\(allergies)?code=nut"), "\(allergies)?code=nut"),
            (nurse, filtered(byNumber), byNumber),
            (nurse, filtered("RelatedPerson?address=Leeds"), "RelatedPerson?address=Leeds"),
        ]
        var followers = plans.map { ExportFollower($0.client, url + $0.export) }
        for round in 0...Self.rounds {
            for (index, plan) in plans.enumerated()
            where round % Self.rounds == 0 || base.pick([true, false]) {
                let context: Comment =
                    "seed \(seed), \(plan.client.authorization ?? "") \(plan.export), after\n\(base.story.joined(separator: "\n"))"
                let increment = try #require(try await followers[index].catchUp(), context)
                let names: [String] = increment.resources.map(Copy.name) + increment.removed
                try #require(Set(names).count == names.count, context)

                let copy = followers[index].copy
                guard round > 0 else { continue }
                let whole = try #require(try await followers[index].export(since: nil))
                try #require(copy.differences(from: Copy(whole.resources)) == [], context)
                let members: [String] = try await admin.get(url + "Group/g").body.items("member")
                    .compactMap { $0["entity"]?["reference"]?.string }
                let search = plan.search ?? "\(allergies)?patient=\(members.joined(separator: ","))"
                let found = try await Copy(searching: url + search, as: plan.client)
                try #require(
                    copy.only(search.prefix { $0 != "?" }).differences(from: found) == [], context)
            }
            for _ in 0..<base.pick([1, 2, 6]) { try await base.step() }
        }
    }

    @Test(arguments: CopiedBase.Layout.allCases)
    func notificationsKeepACopyRight(layout: CopiedBase.Layout) async throws {
        for seed in Self.seeds(for: layout) {
            try await CopiedBase.run(layout, seed: seed) {
                try await followNotifications(&$0, seed: seed)
            }
        }
    }

    private func followNotifications(_ base: inout CopiedBase, seed: Int) async throws {
        let (admin, nurse, app) = Self.callers(base)
        var followers: [NotifiedFollower] = []
        for (client, filter) in [
            (admin, "AllergyIntolerance?patient=\(Self.first)"),
            (admin, "AllergyIntolerance?code=nut"),
            (nurse, "AllergyIntolerance?patient.identifier=\(CopiedBase.system)|\(Self.second)"),
            (nurse, "RelatedPerson?address=Leeds"), (nurse, "Patient"), (app, "AllergyIntolerance"),
        ] {
            followers.append(
                try await NotifiedFollower(
                    client, filter, id: "s\(followers.count)", in: base.bases)
            )
        }
        for round in 1...Self.rounds {
            for _ in 0..<base.pick([1, 2, 6]) { try await base.step() }
            for index in followers.indices {
                if base.pick([true, false]) {
                    try await followers[index].receive(steps: base.pick([1, 2, 5]))
                    followers[index].changeLeaders()
                }
                guard round == Self.rounds || base.pick([true, false]) else { continue }
                let (client, filter) = (followers[index].client, followers[index].filter)
                let context: Comment =
                    "seed \(seed), \(client.authorization ?? "") \(filter), after\n\(base.story.joined(separator: "\n"))"
                try #require(try await followers[index].catchUp(), context)
                let found = try await Copy(searching: base.url + filter, as: client)
                try #require(followers[index].copy.differences(from: found) == [], context)
            }
        }
    }
}
