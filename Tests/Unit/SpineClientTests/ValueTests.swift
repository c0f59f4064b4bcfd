import Foundation
import SpineClient
import SpineTesting
import Testing

@Suite struct ValueTests {
    private struct Patient: Codable, Equatable {
        enum Sex: String, Codable { case female, male }
        struct Name: Codable, Equatable { var family: String }

        var name: Name
        var sex: Sex?
        var doses: [String: Int]?
    }

    private let ada = Patient(name: Patient.Name(family: "Ó Súilleabháin"), sex: .female)

    @Test func textAndJSONAreStoredAsUTF8() async throws {
        try await InMemorySpine.with { client, _ in
            try await client.put("é", "Zoë")
            try await client.put("empty", "")
            try await client.put("p", json: ada)
            let stored = try await client.get(.key([0xC3, 0xA9])).keyValues.map(\.value)
            #expect(stored == [[0x5A, 0x6F, 0xC3, 0xAB]])
            #expect(try await client.get("é") == "Zoë")
            #expect(try await client.get("empty") == "")
            #expect(try await client.get("absent") == nil)
            #expect(try await client.get("p", as: Patient.self) == ada)
            #expect(try await client.get("absent", as: Patient.self) == nil)
            #expect(try await client.delete("p"))
            #expect(try await !client.delete("p"))
        }
    }

    @Test func aConditionalWriteNeedsTheCurrentRevision() async throws {
        try await InMemorySpine.with { client, _ in
            #expect(try await client.put("k", "one", ifModRevision: 0))
            #expect(try await !client.put("k", "two", ifModRevision: 0))
            let first = try #require(try await client.entry("k"))
            #expect(first.value == "one")
            #expect(try await client.put("k", json: ada, ifModRevision: first.modRevision))
            #expect(try await !client.delete("k", ifModRevision: first.modRevision))
            let second = try #require(try await client.entry("k", as: Patient.self))
            #expect(try await client.delete("k", ifModRevision: second.modRevision))
            #expect(try await client.get("k") == nil)
        }
    }

    @Test func aPrefixIsReadAcrossPages() async throws {
        try await InMemorySpine.with { client, _ in
            for batch in 0..<11 {
                try await client.transact { scope in
                    for number in batch * 100..<batch * 100 + 100 {
                        try scope.put("n/\(10_000 + number)", json: number)
                    }
                }
            }
            try await client.put("n0", "outside the prefix")
            let numbers = try await client.entries(prefix: "n/", as: Int.self).map(\.value)
            #expect(numbers == Array(0..<1_100))
            #expect(try await client.entries(prefix: "n0").map(\.key) == ["n0"])
            #expect(try await client.entries(prefix: "x").isEmpty)
        }
    }

    @Test func aSessionWritesJSON() async throws {
        try await InMemorySpine.with { client, _ in
            let session = try await client.openSession()
            _ = try await session.put("p", json: ada, contentType: "application/json")
            let record = try #require(try await client.record("p"))
            #expect(try record.keyValue.decode(as: Patient.self) == ada)
            #expect(record.contentType == "application/json")
            _ = try await session.delete("p")
            #expect(try await client.record("p") == nil)
        }
    }

    @Test(arguments: [
        ("SECRET", "not valid JSON: expected a value at line 1, column 1"),
        ("", "not valid JSON: expected a value, but the text ends at line 1, column 1"),
        (#"{"name": {"SECRET": 1}}"#, "name.family is missing"),
        (#"{"name": {"family": null}}"#, "name.family is null"),
        (#"{"name": {"family": "a"}, "sex": "SECRET"}"#, "sex has an invalid value"),
        (
            #"{"name": {"family": "a"}, "doses": {"SECRET": "SECRET"}}"#,
            "doses.* is not of type Int"
        ),
    ])
    func anErrorNamesTheFieldButNotTheRecord(stored: String, reason: String) async throws {
        try await InMemorySpine.with { client, _ in
            let revision = try await client.put("SECRET", stored).revision
            let error = await #expect(throws: SpineValueError.self) {
                try await client.get("SECRET", as: Patient.self)
            }
            #expect(error?.reason.hasSuffix(reason) == true, "\(String(describing: error))")
            #expect(error?.modRevision == revision)
            var dumped = ""
            dump(error, to: &dumped)
            #expect(!dumped.contains("SECRET"))
        }
    }

    @Test func invalidTextIsNotRepairedAndInvalidJSONIsNotWritten() async throws {
        try await InMemorySpine.with { client, _ in
            try await client.put(Array("k".utf8), [0x41, 0xFF])
            try await client.put([0x70, 0xFF], [0x41])
            var error = await #expect(throws: SpineValueError.self) { try await client.get("k") }
            #expect(error?.reason == "the value is not valid UTF-8")
            error = await #expect(throws: SpineValueError.self) {
                try await client.entries(prefix: "p")
            }
            #expect(error?.reason == "the key is not valid UTF-8")
            error = await #expect(throws: SpineValueError.self) {
                try await client.put("n", json: ["SECRET": Double.nan])
            }
            #expect(error?.reason.hasSuffix("as JSON: * has an invalid value") == true)
            #expect(try await client.get("n") == nil)
        }
    }

    /// This would not compile if an overload made a released name ambiguous.
    @Test func bareReferencesStillMeanTheMethodsForBytes() async throws {
        try await InMemorySpine.with { client, _ in
            let (put, get, delete, record) = (client.put, client.get, client.delete, client.record)
            _ = try await put([1], [2], nil, false)
            #expect(try await get(.key([1]), GetOptions()).count == 1)
            #expect(try await record([1], nil, false)?.value == [2])
            #expect(try await delete(.prefix(""), false).deleted == 1)
        }
    }
}
