//! Finds PaymentIntents or charges by id, customer and metadata. Knows each object by its position
//! in the order of creation.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use crate::error::ApiError;
use crate::objects::Metadata;
use crate::query::{Query, metadata_key};

/// The objects that the API shows.
#[derive(Default)]
pub struct Index {
    shown: Range<usize>,
    by_id: HashMap<String, usize>,
    by_customer: HashMap<String, Vec<usize>>,
    by_metadata: HashMap<(String, String), Vec<usize>>,
}

impl Index {
    /// Adds the next object.
    pub fn add(&mut self, id: &str, customer: Option<&String>, metadata: &Metadata) {
        let position = self.shown.end;
        self.shown.end += 1;
        self.by_id.insert(id.to_owned(), position);
        if let Some(customer) = customer {
            let positions = self.by_customer.entry(customer.clone()).or_default();
            positions.push(position);
        }
        self.add_metadata(position, metadata);
    }

    /// Indexes an object under these metadata pairs. Its former pairs stay in the index, so a
    /// search checks each candidate.
    pub fn add_metadata(&mut self, position: usize, metadata: &Metadata) {
        for (key, value) in metadata {
            let pair = (key.clone(), value.clone());
            self.by_metadata.entry(pair).or_default().push(position);
        }
    }

    /// Hides all objects. Returns their number.
    pub fn hide_all(&mut self) -> usize {
        let end = self.shown.end;
        let hidden = std::mem::take(self);
        self.shown = end..end;
        hidden.shown.len()
    }

    /// The position of the object with this id, unless it is hidden.
    pub fn position(&self, id: &str) -> Option<usize> {
        self.by_id.get(id).copied()
    }

    /// The positions of the customer's objects, or of all objects if `customer` is `None`. The
    /// oldest is first.
    pub fn select(&self, customer: Option<&str>) -> Vec<usize> {
        match customer {
            None => self.shown.clone().collect(),
            Some(customer) => self.by_customer.get(customer).cloned().unwrap_or_default(),
        }
    }

    /// Returns the positions of the objects that may match the query, the oldest first. Only
    /// metadata pairs and customers are indexed. So this refuses an AND query without such a
    /// clause, and an OR query with any other clause.
    pub fn candidates(&self, query: &Query) -> Result<BTreeSet<usize>, ApiError> {
        let mut indexed = query.clauses.iter().map(|(field, value)| {
            let positions = match metadata_key(field) {
                Some(key) => self.by_metadata.get(&(key.to_owned(), value.clone())),
                None if field == "customer" => self.by_customer.get(value),
                None => return None,
            };
            Some(positions.map_or(&[][..], Vec::as_slice))
        });
        let selected: Option<Vec<_>> = if query.any {
            indexed.collect()
        } else {
            indexed.find_map(|positions| Some(vec![positions?]))
        };
        let selected = selected.ok_or_else(|| {
            ApiError::malformed("The sandbox searches by a metadata pair or by customer.")
        })?;
        Ok(selected.into_iter().flatten().copied().collect())
    }
}
