import Primitives
import RecordModel
import Testing

@Suite struct KeyspaceIDTests {
    @Test func aNameHasTheSameIDInEveryRelease() throws {
        let keyspace = try #require(KeyspaceID(name: "a"))
        // CRC-32C of "a" is c1d04330.
        #expect(keyspace.rawValue == 0xB074_10CC && keyspace.isPlaced && keyspace.name == "a")
        #expect(KeyspaceID(name: "fhir") == .fhir && !KeyspaceID.fhir.isPlaced)
    }

    @Test(arguments: [
        "", "1a", "-a", "A", "a b", "a/b", "é", "fhir-", "fhirx", String(repeating: "a", count: 33),
    ])
    func invalidNamesAreRejected(name: String) { #expect(KeyspaceID(name: name) == nil) }

    @Test func onlyANameWithThePrefixIsAFHIRBase() {
        let names = ["fhir", "fhir-x", "default", "x-fhir"]
        #expect(names.map { KeyspaceID(name: $0)?.isFHIR } == [true, true, false, false])
    }

    @Test func onlyACreatedKeyspaceStoresItsName() throws {
        let keyspace = try #require(KeyspaceID(name: "rx-2"))
        var writer = ByteWriter()
        KeyspaceID.default.writeName(to: &writer)
        keyspace.writeName(to: &writer)
        #expect(writer.bytes == [4] + Bytes("rx-2".utf8))
        var reader = ByteReader(writer.bytes)
        #expect(try KeyspaceID(keyspace.rawValue, namedBy: &reader).name == "rx-2")
    }
}
