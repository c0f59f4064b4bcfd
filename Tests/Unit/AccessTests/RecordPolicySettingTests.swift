import Primitives
import RecordModel
import Testing

@testable import AccessModel

@Suite struct RecordPolicySettingTests {
    private let enable = PolicyChange.enable(tokenKey: [1])

    private func policy(after changes: PolicyChange...) throws -> Policy {
        var policy = try Policy.example()
        for change in changes {
            try policy.apply(change)
            #expect(try Policy(decoding: policy.encoded) == policy)
        }
        return policy
    }

    @Test func itIsEnforcedUnlessItWasTurnedOff() throws {
        var older = try policy()
        older.recordPolicy = nil
        #expect(older.enforcesRecordPolicy)
        try older.apply(.disable)
        try older.apply(enable)
        #expect(older.recordPolicy == true)
        #expect(
            try !policy(after: .setRecordPolicy(isEnforced: false), .disable, enable)
                .enforcesRecordPolicy)
    }

    @Test(arguments: [false, true], [false, true])
    func aRestoreKeepsTheStricterSetting(own: Bool, archived: Bool) throws {
        let backup = try policy(after: .setRecordPolicy(isEnforced: archived)).withoutCredentials
        let running = try policy(
            after: .setRecordPolicy(isEnforced: own),
            .restore(backup, rootPasswordHash: nil, tokenKey: [2]))
        #expect(running.enforcesRecordPolicy == (own || archived))
        var empty = Policy()
        try empty.apply(.restore(backup, rootPasswordHash: [3], tokenKey: [2]))
        #expect(empty.enforcesRecordPolicy == archived)
    }

    @Test func olderReleasesDecodeItAsARoleThatNobodyCanAdd() throws {
        let (enforced, name) = (
            try policy(after: .setRecordPolicy(isEnforced: true)), "jwt:record-policy=on"
        )
        var older = enforced
        (older.recordPolicy, older.roles[name]) = (nil, [])
        #expect(older.encoded == enforced.encoded)
        #expect(enforced.withoutSecrets.recordPolicy == nil)
        #expect(throws: PolicyRefusal.self) { try policy(after: .addRole(name)) }
    }

    @Test func keyValueRequestsNeedTheRights() throws {
        let policy = try policy(
            after: .setRecordPolicy(isEnforced: true),
            .grantPermission(
                role: "dispense", Permission(keyspace: .fhir, kind: .read, key: [0], rangeEnd: [0]))
        )
        func reads(_ range: KeyRange, _ roles: String...) -> Bool {
            Privileges(roles: Set(roles), in: policy).denial(reading: [range], in: .fhir) == nil
        }
        func writes(_ range: KeyRange, in keyspace: KeyspaceID = .fhir, _ roles: String...) -> Bool
        {
            let user = Privileges(roles: Set(roles), in: policy)
            return user.denial(needing: user.recordRight(writing: [range], in: keyspace)) == nil
        }
        for range in [KeyRange.everything, .key(bytes("Task/1")), .prefix(bytes("$request/"))] {
            #expect(!reads(range, "dispense", "spine/emergency", "spine/override"))
            #expect(!reads(range, "spine/restricted"))
            #expect(reads(range, "dispense", "spine/restricted"))
            #expect(reads(range, "dispense", "recovery") && reads(range, "root"))
            #expect(!writes(range, "root", "spine/restricted"))
            #expect(writes(range, "root", "spine/override") && writes(range, in: .default, "root"))
        }
        #expect(reads(.prefix(bytes("app/")), "dispense") && writes(.prefix(bytes("app/")), "root"))
        #expect(writes(.key(bytes("$unique")), "recovery") && !writes(.key(bytes("$unique"))))
    }

    @Test(arguments: ServiceGrant.RecordRight.allCases)
    func aRightIsARoleAndAScopeThatIssuersCanBeDenied(right: ServiceGrant.RecordRight) throws {
        let name = right.rawValue
        let policy = try policy(after: .addRole(name), .grantRole(user: "pharmacy", role: name))
        #expect(Privileges(roles: ["root", name], in: policy).services.rights == [right])
        let all = ServiceGrant.RecordRight.allCases.map(\.rawValue)
        #expect(ScopeLimit.isValid(name) && ScopeLimit([name]).narrowing(all) == [name])
        #expect(ScopeLimit(["system/*.*", "user/*.*"]).narrowing(all).isEmpty)
        #expect(ScopeLimit.standardSpelling(of: "spine.\(right)") == name)
    }
}
