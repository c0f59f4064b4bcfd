import Primitives
import RecordModel
import Testing

@testable import AccessModel

func bytes(_ text: String) -> Bytes { Bytes(text.utf8) }

extension Policy {
    /// root, and a user `pharmacy` who reads `p/` and writes `p/orders/` in keyspace default.
    static func example() throws -> Policy {
        var policy = Policy()
        let changes: [PolicyChange] = [
            .addUser("root", passwordHash: [1]), .grantRole(user: "root", role: "root"),
            .addUser("pharmacy", passwordHash: [2]), .addRole("dispense"),
            .grantRole(user: "pharmacy", role: "dispense"),
            .grantPermission(
                role: "dispense",
                Permission(keyspace: .default, kind: .read, key: bytes("p/"), rangeEnd: bytes("p0"))
            ),
            .grantPermission(
                role: "dispense",
                Permission(
                    keyspace: .default, kind: .write, key: bytes("p/orders/"),
                    rangeEnd: bytes("p/orders0"))),
            .enable(tokenKey: Bytes(repeating: 7, count: 32)),
            .setAuditing(.fhir, reads: true, writes: true),
            .setLimits(actor: "pharmacy", TenantLimits(requestsPerSecond: 5)),
            .setApprover("second", key: "key-2"), .setTwoPersonRule(isEnabled: true),
        ]
        for change in changes { try policy.apply(change) }
        return policy
    }
}

@Suite struct UserLockTests {
    @Test func aLockEndsTheTokensAndKeepsThePasswordAndTheRoles() throws {
        var policy: Policy = try Policy.example()
        let before: User = try #require(policy.users["pharmacy"])
        try policy.apply(.lockUser("pharmacy"))
        let after: User = try #require(policy.users["pharmacy"])
        #expect(
            after.isLocked && after.passwordHash == before.passwordHash
                && after.roles == before.roles)
        #expect(after.generation > before.generation)
        for name in ["root", "mistyped", "jwt:"] {
            #expect(throws: PolicyRefusal.self) { try policy.apply(.lockUser(name)) }
        }
    }

    @Test func theNumberOfLockedSubjectsIsLimited() throws {
        var policy: Policy = try Policy.example()
        for number in 0..<Policy.lockedSubjectsMax { try policy.lock(subject: "jwt:\(number)") }
        #expect(throws: PolicyRefusal.self) { try policy.apply(.lockUser("jwt:another")) }
        try policy.apply(.lockUser("jwt:0"))
        try policy.apply(.lockUser("pharmacy"))
    }

    @Test func aLockedSubjectSurvivesARestoreAndNeverBecomesAUser() throws {
        var (policy, restored) = (try Policy.example(), Policy())
        try policy.apply(.lockUser("jwt:feed"))
        try restored.apply(.restore(policy, rootPasswordHash: [1], tokenKey: [2]))
        #expect(restored.users["jwt:feed"]?.isLocked == true)
        #expect(throws: PolicyRefusal.self) {
            try restored.apply(.changePassword("jwt:feed", passwordHash: [3]))
        }
        try restored.apply(.unlockUser("jwt:feed"))
        #expect(restored.users["jwt:feed"] == nil)
    }
}

@Suite struct KeySetTests {
    /// Keys of up to two bytes from a small alphabet, so that bounds often touch.
    private static let bounds: [Bytes] = [[0], [1], [1, 0], [1, 1], [2], [2, 0], [3], [3, 255]]
    private static let suffixes: [Bytes] = [[], [0], [0, 0], [9]]
    private static let keys: [Bytes] = (bounds + [[255]]).flatMap { bound in
        suffixes.map { bound + $0 }
    }

    @Test(arguments: 1...20) func agreesWithCheckingEachKey(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        func range() -> KeyRange {
            let ends = Self.bounds + [[], [], []]
            return KeyRange(
                key: Self.bounds.randomElement(using: &random)!,
                rangeEnd: ends.randomElement(using: &random)!)
        }
        for _ in 0..<200 {
            let granted = (0..<Int.random(in: 0...4, using: &random)).map { _ in range() }
            let (set, wanted) = (KeySet(granted), range())
            let inside = Self.keys.filter(wanted.contains)
            func isGranted(_ key: Bytes) -> Bool { granted.contains { $0.contains(key) } }
            #expect(
                set.covers(wanted)
                    == (inside.isEmpty ? [wanted.lower] : inside).allSatisfy(isGranted),
                "\(granted) \(wanted)")
            #expect(
                set.intersects(wanted) == inside.contains(where: isGranted), "\(granted) \(wanted)")
        }
    }
}

@Suite struct PolicyTests {
    private func denial(_ body: Command.Body, in keyspace: KeyspaceID = .default) throws
        -> AccessDenial?
    {
        let privileges = Privileges(roles: ["dispense"], in: try .example())
        return privileges.denial(of: try #require(KeyAccess(body)), in: keyspace)
    }

    @Test func everyPartOfATransactionNeedsItsPermission() throws {
        let allowed = Operation.put(PutRequest(key: bytes("p/orders/1"), value: []))
        let forbidden = Operation.put(PutRequest(key: bytes("p/stock"), value: []))
        #expect(try denial(.operation(.txn(TxnRequest(success: [allowed])))) == nil)
        #expect(try denial(.operation(allowed), in: .fhir) == .permissionDenied(.write(.fhir)))
        let nested = Operation.txn(TxnRequest(failure: [forbidden]))
        #expect(
            try denial(.operation(.txn(TxnRequest(success: [allowed], failure: [nested]))))
                == .permissionDenied(.write(.default)))
        let probe = Compare(range: .key(bytes("q")), relation: .equal, target: .value([1]))
        #expect(
            try denial(.operation(.txn(TxnRequest(compares: [probe], success: [allowed]))))
                == .permissionDenied(.read(.default)))
    }

    @Test func returningPreviousValuesNeedsReadPermission() throws {
        var policy = try Policy.example()
        let key = bytes("inbox")
        try policy.apply(
            .grantPermission(
                role: "dispense",
                Permission(keyspace: .default, kind: .write, key: key, rangeEnd: [])))
        let privileges = Privileges(roles: ["dispense"], in: policy)
        for wantsPrevious in [false, true] {
            let operations: [Operation] = [
                .put(PutRequest(key: key, value: [], wantsPrevious: wantsPrevious)),
                .deleteRange(DeleteRangeRequest(range: .key(key), wantsPrevious: wantsPrevious)),
            ]
            for operation in operations {
                let denial = privileges.denial(of: KeyAccess(operation), in: .default)
                #expect(
                    denial == (wantsPrevious ? .permissionDenied(.read(.default)) : nil),
                    "\(operation)")
            }
        }
    }

    @Test func aTermConditionNeedsTheWholeKeyspace() throws {
        func write(_ condition: RecordCondition) -> Command.Body {
            .write(
                RecordBatch([
                    RecordWrite(key: bytes("p/orders/1"), change: .delete, conditions: [condition])
                ]), nil)
        }
        #expect(try denial(write(.version(0))) == nil)
        #expect(
            try denial(write(.termUnused(IndexTerm(name: [1], value: [2]))))
                == .permissionDenied(.read(.default)))
    }

    @Test func keyPermissionsAllowNoOtherCommand() {
        let commands: [Command.Body] = [
            .compact(through: .initial), .retention(.set(.all, erasesHistory: false)),
            .retention(.advance),
            .alarms(.none), .restoreActivate(restoreID: "r"),
            .lease(.checkpoint([], term: Term(1))),
        ]
        #expect(commands.allSatisfy { KeyAccess($0) == nil })
    }

    @Test func rootCannotReadSecrets() throws {
        let root = Privileges(roles: ["root"], in: try .example())
        #expect(root.denial(reading: [.prefix(bytes("member/"))], in: .system) == nil)
        for range in [
            KeyRange.everything, .key(bytes("auth/policy")), .prefix(bytes("backup/")),
            .key(bytes("audit/signing-key")),
        ] {
            #expect(root.denial(reading: [range], in: .system) == .secretKeys)
        }
    }

    @Test func aRefusedChangeChangesNothing() throws {
        var policy = try Policy.example()
        let before = policy
        let refused: [PolicyChange] = [
            .deleteUser("root"), .revokeRole(user: "root", role: "root"), .addRole("operator"),
            .addUser("jwt:x", passwordHash: nil),
            .addUser("a\nb", passwordHash: nil), .setApprover("second", key: nil),
            .setApprover("third", key: "key-2"),
            .grantPermission(
                role: "dispense",
                Permission(
                    keyspace: .default, kind: .read, key: Bytes(repeating: 1, count: 1 << 20),
                    rangeEnd: [])),
        ]
        for change in refused { #expect(throws: PolicyRefusal.self) { try policy.apply(change) } }
        #expect(policy == before)
    }

    @Test func aRestoreKeepsRolesAndNoCredential() throws {
        var restored = Policy()
        try restored.apply(.addUser("intruder", passwordHash: [8]))
        #expect(throws: PolicyRefusal.self) {
            try restored.apply(.restore(Policy(), rootPasswordHash: nil, tokenKey: [9]))
        }
        try restored.apply(.restore(try .example(), rootPasswordHash: [3], tokenKey: [9]))
        #expect(
            restored.isEnabled && restored.tokenKey == [9] && restored.twoPerson == TwoPersonRule())
        #expect(
            restored.users["root"]?.passwordHash == [3] && restored.users["root"]?.isLocked == false
        )
        #expect(restored.users["intruder"]?.isLocked == true)
        let user = try #require(restored.users["pharmacy"])
        #expect(user.isLocked && user.passwordHash.isEmpty && user.roles == ["dispense"])
        #expect(try restored.roles == Policy.example().roles && restored.auditedReads == [.fhir])
    }

    @Test(arguments: [false, true], [false, true])
    func aBaseKeepsItsAuditSettingButARestoreNeverReducesOne(reads: Bool, writes: Bool) throws {
        let base = try #require(KeyspaceID(name: "fhir-a"))
        func audits(_ policy: Policy) -> [Bool] {
            [policy.auditsReads(of: base), policy.auditsWrites(of: base)]
        }
        var (backup, running, new) = (try Policy.example(), try Policy.example(), Policy())
        #expect(audits(new) == [true, true] && !new.auditsReads(of: .default))
        try backup.apply(.setAuditing(base, reads: reads, writes: writes))
        #expect(try Policy(decoding: backup.encoded) == backup)
        #expect(backup.encoded.first == (reads || writes ? 1 : 3))
        try new.apply(.restore(backup, rootPasswordHash: [3], tokenKey: [9]))
        try running.apply(.restore(backup, rootPasswordHash: nil, tokenKey: [9]))
        #expect(audits(new) == [reads, writes] && audits(running) == [true, true])
    }

    @Test func anApprovalCountsOnceForAnotherPersonUntilItExpires() throws {
        var rule = try Policy.example().twoPerson
        let (now, digest) = (UTCTime(microseconds: 1_000_000), Bytes(repeating: 5, count: 32))
        func approval(_ nonce: UInt8, signer: String = "key-2", seconds: Int64 = 60) -> Approval {
            Approval(
                requestDigest: digest, expiry: now.adding(seconds: seconds),
                nonce: Bytes(repeating: nonce, count: 16), signer: signer)
        }
        for bad in [
            approval(1, signer: "other"), approval(1, seconds: 0), approval(1, seconds: 100_000),
        ] {
            #expect(throws: PolicyRefusal.self) { try rule.submit(bad, at: now) }
        }
        try rule.submit(approval(1), at: now)
        try rule.submit(approval(1), at: now)
        #expect(rule.use(requestDigest: digest.reversed() + [1], by: "root", at: now) == nil)
        #expect(rule.use(requestDigest: digest, by: "second", at: now) == nil)
        #expect(rule.use(requestDigest: digest, by: "root", at: now.adding(seconds: 60)) == nil)
        #expect(rule.use(requestDigest: digest, by: "root", at: now) == "second")
        #expect(rule.use(requestDigest: digest, by: "root", at: now) == nil)
        #expect(throws: PolicyRefusal.self) { try rule.submit(approval(1), at: now) }
    }

    @Test(arguments: 1...10) func decodersSurviveDamage(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let policy = try Policy.example()
        #expect(try Policy(decoding: policy.encoded) == policy)
        for _ in 0..<300 {
            var damaged = Bytes(
                policy.encoded.prefix(
                    Int.random(in: 1...policy.encoded.count + 200, using: &random)))
            damaged[Int.random(in: damaged.indices, using: &random)] ^= UInt8.random(
                in: 1...255, using: &random)
            #expect((try? Policy(decoding: damaged)) != policy)
            #expect((try? Approval(decoding: damaged)) == nil)
        }
    }
}
