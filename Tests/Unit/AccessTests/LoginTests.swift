import AccessModel
import Cryptography
import Foundation
import Primitives
import RPC
import Testing

@testable import AccessControl

@Suite struct LoginTests {
    @Test func aTokenLivesWhileItIsUsedAndEndsWithThePassword() throws {
        var policy = try Policy.example()
        let snapshot = PolicySnapshot(policy)
        let (here, there) = (Tokens(idleSeconds: 300), Tokens(idleSeconds: 300))
        let token = try here.issue(
            for: try #require(snapshot.principal(named: "pharmacy")), key: policy.tokenKey,
            nowSeconds: 1_000)
        #expect(there.verify(token, under: snapshot, nowSeconds: 1_300)?.name == "pharmacy")
        #expect(here.verify(token, under: snapshot, nowSeconds: 1_301) == nil)
        let lastUse = stride(from: UInt64(1_500), to: 90_000, by: 200).prefix {
            there.verify(token, under: snapshot, nowSeconds: $0) != nil
        }
        #expect(lastUse.last == 44_100)
        try policy.apply(.changePassword("pharmacy", passwordHash: [3]))
        #expect(here.verify(token, under: PolicySnapshot(policy), nowSeconds: 1_000) == nil)
    }

    @Test func aLookalikeNameIsNotTheUser() throws {
        var policy = try Policy.example()
        try policy.apply(.addUser("Kiosk", passwordHash: nil))
        let snapshot = PolicySnapshot(policy)
        #expect(
            snapshot.principal(named: "Kiosk") != nil
                && snapshot.principal(named: "\u{212A}iosk") == nil)
    }

    @Test func noChangedTokenIsAccepted() throws {
        let snapshot = PolicySnapshot(try .example())
        let tokens = Tokens(idleSeconds: 300)
        let principal = try #require(snapshot.principal(named: "pharmacy"))
        let token = Bytes(
            try tokens.issue(for: principal, key: snapshot.policy.tokenKey, nowSeconds: 5).utf8)
        for offset in token.indices {
            var changed = token
            changed[offset] = changed[offset] == 0x30 ? 0x31 : 0x30
            #expect(
                tokens.verify(
                    String(decoding: changed, as: UTF8.self), under: snapshot, nowSeconds: 5) == nil
            )
        }
        #expect(
            tokens.verify(
                try tokens.issue(for: principal, key: [1], nowSeconds: 5), under: snapshot,
                nowSeconds: 5) == nil)
    }

    @Test func scryptMatchesAnotherCaller() throws {
        // N = 1024, r = 8, p = 16, computed with Python's hashlib.scrypt.
        let hash =
            try [1, 10, 8, 16] + bytes("0123456789abcdef") + #require(
                Hex.decode("d37e51be68d054d6116a99422eb0aae32e3c03ff17415e6032476863c7edbf20"))
        #expect(try PasswordHash.verify("password", against: hash))
        #expect(
            try !PasswordHash.verify("passwore", against: hash)
                && !PasswordHash.verify("", against: []))
    }

    @Test func tenantsAreLimitedSeparately() throws {
        let tenants = Tenants()
        let limits = TenantLimits(watches: 1, bytesInFlight: 100)
        let (one, other) = (
            Principal(name: "one", generation: 0, privileges: Privileges(), limits: limits),
            Principal(name: "other", generation: 0, privileges: Privileges(), limits: limits)
        )
        let (watch, request) = (try tenants.watch(by: one), try tenants.request(by: one, bytes: 60))
        #expect(throws: AccessDenial.self) { try tenants.watch(by: one) }
        #expect(throws: AccessDenial.self) { try tenants.request(by: one, bytes: 41) }
        _ = (try tenants.watch(by: other), try tenants.request(by: other, bytes: 500))
        watch.release()
        request?.release()
        _ = (try tenants.watch(by: one), try tenants.request(by: one, bytes: 100))
    }

    @Test func aBucketRefillsAtItsRate() {
        var bucket = TokenBucket()
        let taken = (0..<10_000).count {
            bucket.take(perSecond: 100, burst: 100, nowNanoseconds: 1 + UInt64($0) * 1_000_000)
        }
        #expect(1_098...1_100 ~= taken)
    }

    /// `spined` also refuses to start with a method that is not declared.
    @Test func everyMethodOfTheProtocolDeclaresAPermission() throws {
        let protos = URL(filePath: #filePath).appending(
            path: "../../../../Sources/Platform/WireProtocol/Protos"
        ).standardized
        var paths: Set<String> = []
        for case let file as URL in try #require(
            FileManager.default.enumerator(at: protos, includingPropertiesForKeys: nil))
        where file.pathExtension == "proto" {
            var (package, service) = ("", "")
            for line in try String(contentsOf: file, encoding: .utf8).split(separator: "\n") {
                let words = line.split { " ;({".contains($0) }.map(String.init)
                if words.first == "package" { package = words[1] }
                if words.first == "service" { service = words[1] }
                // These are served to members only, on the peer port.
                if words.first == "rpc",
                    !["Archive", "AuditReplica", "Balancing", "FHIRForwarding"].contains(service)
                {
                    paths.insert("/\(package).\(service)/\(words[1])")
                }
            }
        }
        #expect(
            paths.symmetricDifference(EntryPoint.methods.keys) == [
                "/etcdserverpb.Maintenance/Downgrade",
                "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
                "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
            ])
        #expect(
            Set(EntryPoint.methods.values.filter { $0.requirement == .anyone }.map(\.name)) == [
                "Auth/Authenticate", "Auth/AuthStatus", "Members/GetFHIRPorts",
                "ServerReflection/ServerReflectionInfo",
            ])
    }
}
