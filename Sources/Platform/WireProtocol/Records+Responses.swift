import struct Foundation.Data
import Primitives
import RecordModel

extension Spine_V1_HybridTime {
    package init(_ timestamp: HybridTimestamp) {
        self.init()
        microseconds = timestamp.microseconds
        logical = timestamp.logical
    }
}

extension Spine_V1_Record {
    package init(_ record: Record) {
        self.init()
        key = Data(record.key)
        value = Data(record.value)
        contentType = String(decoding: record.contentType, as: UTF8.self)
        terms = record.terms.map { term in
            var wire = Spine_V1_Term()
            wire.name = Data(term.name)
            wire.value = Data(term.value)
            return wire
        }
        createRevision = record.createRevision.rawValue
        modRevision = record.modRevision.rawValue
        version = record.version
        lease = record.lease
        writtenAt = Spine_V1_HybridTime(record.timestamp)
        if let sum = record.checksum { checksum = sum }
    }
}

extension Spine_V1_WriteResponse {
    package init(_ answer: BatchAnswer) throws(EtcdError) {
        self.init()
        revision = answer.revision.rawValue
        timestamp = Spine_V1_HybridTime(answer.timestamp)
        switch answer.outcome {
        case .written(let receipts):
            results = receipts.map { receipt in
                var result = Spine_V1_WriteResult()
                result.existed = receipt.existed
                result.createRevision = receipt.createRevision.rawValue
                result.version = receipt.version
                if receipt.version > 0 {
                    result.modRevision = (receipt.modRevision ?? answer.revision).rawValue
                }
                return result
            }
            if receipts.contains(where: { $0.modRevision != nil }) { revision = 0 }
            checked = receipts.isEmpty
        case .conflict(let found):
            conflict.write = UInt32(clamping: found.write)
            conflict.condition = UInt32(clamping: found.condition)
            conflict.modRevision = found.modRevision.rawValue
            conflict.holder = Data(found.holder)
        case .tooLarge(let limit): throw .changeTooLarge(limit: limit)
        }
    }
}
