import Primitives
import SNOMED
import TerminologyImport

/// Opens a release's file after adding its checksum, and calls every accessor.
///
/// - Returns: whether the file opened.
func fuzzRelease(_ input: [UInt8]) -> Bool {
    let checksum = withUnsafeBytes(of: CRC32C.checksum(input).littleEndian) { Array($0) }
    guard let release = try? Release(bytes: input + checksum) else { return false }
    for edition in release.editions {
        for concept in edition.allConcepts {
            let code = edition.code(of: concept)
            _ = (edition.concept(code: code), release.controlledDrugCategory(of: code))
            _ = (edition.module(of: concept), edition.effectiveTime(of: concept))
            _ = (edition.children(of: concept), edition.subsumes(concept, concept))
            _ = edition.descendants(of: concept, includingSelf: true).map(edition.id(of:))
            _ = edition.ancestors(of: concept, includingSelf: true).map(edition.id(of:))
            _ = (edition.attributes(of: concept), edition.attributes(to: concept))
            _ = (edition.associations(from: concept), edition.associations(to: concept))
            _ = (edition.preferredTerm(of: concept), edition.alternateIdentifiers(of: concept))
            _ = edition.descriptions(of: concept).map { ($0.term, $0.language, $0.acceptabilities) }
        }
        for set in edition.referenceSets + edition.identifierSchemes {
            _ = set.concepts.map(edition.id(of:))
            for member in set.members.prefix(4) {
                _ = set.fields.indices.map { set.members(where: $0, is: member[$0]) }
            }
        }
        for text in ["", "a", "b (a)"] {
            _ = edition.search(text, in: edition.allConcepts, count: 3).page.map(edition.id(of:))
        }
    }
    return true
}

/// Imports RF2 and dm+d files. Form feeds separate them, and the first line of each is its name.
/// A release that is built must open.
///
/// - Returns: the release without its checksum, or nil if the files are refused.
func fuzzSources(_ input: [UInt8]) -> [UInt8]? {
    var (rows, dictionary) = (EditionRows(), DMDReader())
    var hasDMD = false
    do {
        for file in input.split(separator: 0x0C) {
            let name = String(decoding: file.prefix { $0 != 0x0A }, as: UTF8.self)
            let bytes = Array(file.drop { $0 != 0x0A }.dropFirst())
            if case .snapshot(let content) = RF2File(name: name) {
                var reader = RF2Reader(name: name, content: content)
                try bytes.withUnsafeBytes { try reader.read($0, into: &rows) }
                try reader.finish(into: &rows)
            } else if let kind = DMDFile(name: name) {
                try dictionary.read(bytes, as: kind, path: name)
                hasDMD = true
            }
        }
        let built = try Release.build(snomed: rows, dmd: hasDMD ? dictionary.rows() : nil)
        precondition(fuzzRelease(built.bytes.dropLast(4)), "a release that was built did not open")
        return built.bytes.dropLast(4)
    } catch {
        return nil
    }
}
