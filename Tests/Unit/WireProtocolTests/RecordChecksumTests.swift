import Foundation
import Primitives
import RecordModel
import SwiftProtobuf
import Testing
import WireProtocol

/// What `spine.v1.Records` does with the checksum of a put, before anything is proposed, and of a record.
@Suite struct RecordChecksumTests {
    /// docs/formats/version-row.md, "Record checksum"; its terms in another order.
    private static func write() -> Spine_V1_Write {
        var write = Spine_V1_Write()
        write.key = Data("p1".utf8)
        write.put.value = Data("hello".utf8)
        write.put.contentType = "text/plain"
        write.put.terms = [("nhs", "999"), ("born", "1980")].map { name, value in
            var term = Spine_V1_Term()
            term.name = Data(name.utf8)
            term.value = Data(value.utf8)
            return term
        }
        write.put.checksum = 0xC5B6_952D
        return write
    }

    private static func request(_ writes: [Spine_V1_Write]) -> Spine_V1_WriteRequest {
        var request = Spine_V1_WriteRequest()
        request.writes = writes
        return request
    }

    private static func refusal(_ change: (inout Spine_V1_Write) -> Void) -> EtcdError? {
        var write = write()
        change(&write)
        do throws(EtcdError) {
            _ = try RecordBatch(request([write]), RecordLimits())
            return nil
        } catch {
            return error
        }
    }

    /// Clients take the message for a promise that nothing was done.
    @Test func aBitThatIsChangedOnItsWayIsFound() {
        #expect(Self.refusal { _ in } == nil)
        let expected = EtcdError.changedOnItsWay(write: 0)
        #expect(expected.code == 15 && expected.message.hasPrefix(EtcdError.notAppliedText))
        for bit in 0..<8 {
            let mask = UInt8(1) << UInt8(bit)
            #expect(Self.refusal { $0.key[1] ^= mask } == expected)
            #expect(Self.refusal { $0.put.value[4] ^= mask } == expected)
            #expect(Self.refusal { $0.put.terms[0].name[0] ^= mask } == expected)
            #expect(Self.refusal { $0.put.terms[1].value[3] ^= mask } == expected)
            #expect(Self.refusal { $0.put.checksum ^= UInt32(mask) << 24 } == expected)
        }
        #expect(Self.refusal { $0.put.contentType = "text/plaim" } == expected)
        #expect(Self.refusal { $0.put.terms.removeLast() } == expected)
        // Who gives none is believed.
        #expect(
            Self.refusal {
                $0.put.clearChecksum()
                $0.put.value = Data()
            } == nil)
    }

    /// Nor one of those that say what is to be done: no put becomes a deletion, or is left out.
    @Test func noBitOfARequestMakesAnotherOfIt() throws {
        var other = Self.write()
        other.key = Data("p2".utf8)
        other.put = Spine_V1_Put()
        other.put.checksum = RecordChecksum.of(
            key: "p2".utf8, value: "".utf8, contentType: "".utf8, terms: [])
        let request = Self.request([Self.write(), other])
        let written = try RecordBatch(request, RecordLimits())
        let bytes: [UInt8] = try request.serializedBytes()
        for bit in 0..<bytes.count * 8 {
            var changed = bytes
            changed[bit / 8] ^= 1 << UInt8(bit % 8)
            guard let wire = try? Spine_V1_WriteRequest(serializedBytes: changed),
                let batch = try? RecordBatch(wire, RecordLimits())
            else { continue }
            #expect(batch == written, "bit \(bit)")
        }
    }

    @Test func aRecordTellsWhatItsWriterGave() throws {
        let batch = try RecordBatch(Self.request([Self.write()]), RecordLimits())
        #expect(batch.writes.first?.checksum == 0xC5B6_952D)
        let record = Record(
            key: Array("p1".utf8), value: Array("hello".utf8), createRevision: Revision(2),
            modRevision: Revision(2), version: 1, timestamp: HybridTimestamp(microseconds: 1),
            checksum: 0xC5B6_952D)
        #expect(Spine_V1_Record(record).checksum == 0xC5B6_952D)
        #expect(!Spine_V1_Record(record.only(.terms)).hasChecksum)
    }

    /// Field 4 of a put and 10 of a record, in four bytes, the lowest first.
    @Test func itsPlaceOnTheWire() throws {
        let put = Self.write().put
        let bytes: [UInt8] = try put.serializedBytes()
        #expect(bytes.suffix(5) == [0x25, 0x2D, 0x95, 0xB6, 0xC5])
        #expect(try Spine_V1_Put(serializedBytes: bytes) == put)
        #expect(put.textFormatString().contains("checksum: 3317077293"))
        var record = Spine_V1_Record()
        record.checksum = 0
        let told: [UInt8] = try record.serializedBytes()
        #expect(told == [0x55, 0, 0, 0, 0])
        #expect(try Spine_V1_Record(serializedBytes: told).hasChecksum)
        #expect(record.textFormatString().contains("checksum: 0"))
    }
}
