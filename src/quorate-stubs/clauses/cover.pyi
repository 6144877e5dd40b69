# Written by docs/generate_reference.py.
# fmt: off
from quorate.products.clauses.rules.cover import CoverState, CoverTerms, Payout, event_key, first_state, office_choice, payout_of, program_of, steps_behind, steps_deciding, terms_of
__all__ = ['CoverState', 'CoverTerms', 'Payout', 'event_key', 'first_state', 'office_choice', 'payout_of', 'program_of', 'steps_behind', 'steps_deciding', 'terms_of']
