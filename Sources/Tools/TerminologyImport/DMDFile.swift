import SNOMED
import XMLReading

/// A file of dm+d that the importer uses (NHSBSA, "Technical Specification of Data Files").
package struct DMDFile: Sendable {
    package enum Kind: String, CaseIterable, Sendable {
        case lookup, ingredient, vtm, vmp, amp, vmpp, ampp
        /// These two are among the supplementary files, and are optional.
        case history
        case vtmIngredient = "vtm_ing"

        var isRequired: Bool { self != .history && self != .vtmIngredient }

        var root: String {
            switch self {
            case .lookup: "LOOKUP"
            case .ingredient: "INGREDIENT_SUBSTANCES"
            case .vtm: "VIRTUAL_THERAPEUTIC_MOIETIES"
            case .vmp: "VIRTUAL_MED_PRODUCTS"
            case .amp: "ACTUAL_MEDICINAL_PRODUCTS"
            case .vmpp: "VIRTUAL_MED_PRODUCT_PACK"
            case .ampp: "ACTUAL_MEDICINAL_PROD_PACKS"
            case .history: "HISTORY"
            case .vtmIngredient: "VTM_INGREDIENTS"
            }
        }
    }

    /// An element whose children hold only text.
    struct Record {
        var parent: String
        var name: String
        var line: Int
        var fields: [String: String] = [:]
    }

    let kind: Kind
    /// Only the name has the release's date.
    let date: Int

    /// Reads a name such as `f_vmp2_3260821.xml`: the kind, a version, and the date as DDMMYY.
    package init?(name: String) {
        guard
            let match = name.lowercased().wholeMatch(
                of: #/f_([a-z_]+)[0-9]_[0-9]([0-3][0-9])([01][0-9])([0-9]{2}).*\.xml/#),
            let kind = Kind(rawValue: String(match.1)),
            let date = Int("20\(match.4)\(match.3)\(match.2)")
        else { return nil }
        (self.kind, self.date) = (kind, date)
    }

    /// Passes on each record as soon as it ends.
    func forEachRecord(
        in bytes: [UInt8], path: String, _ visit: (Record) throws(ReleaseError) -> Void
    ) throws(ReleaseError) {
        var open: [Record] = []
        var text: String = ""
        var failure: ReleaseError?
        func handle(_ event: XMLEvent, line: Int) throws(ReleaseError) {
            switch event {
            case .start(let name, _):
                guard !open.isEmpty || name.local == kind.root else {
                    throw ReleaseError("the root element is not \(kind.root)")
                }
                open.append(Record(parent: open.last?.name ?? "", name: name.local, line: line))
                text = ""
            case .text(let piece), .cdata(let piece):
                // The white space between elements is most of the text.
                if !text.isEmpty || piece.utf8.contains(where: { $0 > 0x20 }) { text += piece }
            case .end:
                guard let element = open.popLast(), !open.isEmpty else { return }
                defer { text = "" }
                guard element.fields.isEmpty else { return try visit(element) }
                guard text.utf8.count <= Description.termBytesMax else {
                    throw ReleaseError("a text is longer than \(Description.termBytesMax) bytes")
                }
                while text.last?.isWhitespace == true { text.removeLast() }
                if text.isEmpty { return }
                open[open.count - 1].fields[element.name] = String(text.drop(while: \.isWhitespace))
            case .comment, .processingInstruction: break
            }
        }
        let limits = XMLLimits(bytesMax: DMDReader.fileBytesMax, depthMax: 8, elementsMax: .max)
        do {
            try XMLReader.read(bytes, limits: limits) { (event: XMLEvent, at: XMLPosition) in
                let line: Int = event == .end ? open.last?.line ?? at.line : at.line
                do throws(ReleaseError) { try handle(event, line: line) } catch {
                    failure = ReleaseError("\(path), line \(line): \(error)")
                }
                return failure == nil
            }
        } catch {
            throw ReleaseError("\(path): \(error)")
        }
        if let failure { throw failure }
    }
}
